package api

// Power fencing.
var (
	OpFenceStatus = Define[None, []FenceNode](Operation{Name: "fence status", Route: "GET /v1/fence", Role: RoleRead,
		Summary: "Lists the fence devices of each node with their latest tests, and the state of fencing."})
	OpFenceTest = Define[FenceRequest, *Outcome](Operation{Name: "fence test", Route: "POST /v1/fence/test", Role: RoleOperate, Strict: true,
		Summary: "Queries the power status of a node, or of all nodes, from each node that may have to fence it."})
	OpFenceConfirm = Define[FenceRequest, *Outcome](Operation{Name: "fence confirm", Route: "POST /v1/fence/confirm", Role: RoleAdmin, Confirm: ConfirmTyped,
		Summary: "Confirms that a node was powered off manually, so that services with required fencing can fail over."},
		func(r FenceRequest) []string { return []string{OffPhrase(r.Node)} })
	OpFenceProbe = Define[FenceProbeRequest, *FenceProbe](Operation{Name: "fence probe", Route: "POST /v1/fence/probe", Role: RoleMember,
		Summary: "Tests a fence device, a watchdog or shared resources on this node. Nodes call it on each other during `apply`, `fence test` and a start."})
)

// FenceRequest names the node to test or to confirm.
type FenceRequest struct {
	Order
	Node string `json:"node" doc:"Node name. For a test, an empty name means all nodes."`
}

// FenceProbeRequest asks for one test.
type FenceProbeRequest struct {
	Device   []byte `json:"device" doc:"The compiled fence_device block."`
	Target   string `json:"target" doc:"The node whose status to query."`
	Watchdog string `json:"watchdog" doc:"A watchdog device to check instead."`
	Service  string `json:"service,omitempty" doc:"Service whose shared disks and lasting OCF resources must not be active on this node."`
}

// FenceProbe is the result of one test.
type FenceProbe struct {
	Error   string `json:"error"` // "": passed
	Warning string `json:"warning,omitempty"`
}

// FenceNode is the power fencing of one node.
type FenceNode struct {
	Node      string            `json:"node"`
	Unclean   List[string]      `json:"unclean"`    // services that no other node may take until this one has cleaned up or is off
	FencingBy string            `json:"fencing_by"` // the node that is powering it off now
	Error     string            `json:"error"`      // why the last attempt failed
	OffAt     Time              `json:"off_at"`     // when it was last confirmed to be off
	OffBy     string            `json:"off_by"`
	Tests     List[FenceResult] `json:"tests"`
}

// Values of FenceResult.State.
const (
	FencePassed   = "passed"
	FenceFailed   = "failed"
	FenceUntested = "untested"
)

// FenceResult is the latest test of one device from one node.
type FenceResult struct {
	Device string `json:"device"`
	Agent  string `json:"agent"`
	Level  int    `json:"level"`
	From   string `json:"from"`
	State  string `json:"state"`
	At     Time   `json:"at"`
	Error  string `json:"error"`
}

// Reasons for which a service with required fencing is not protected.
const (
	ReasonFenceDeviceFailed   = "fence-device-failed"
	ReasonFenceDeviceUntested = "fence-device-untested"
)
