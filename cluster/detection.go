package cluster

import "time"

// The limits of a service with detection = "fast". Each one, with the interval at which it is examined, stays below half a second.
const (
	// A program that hangs just after a check has succeeded is marked as failed after 100 + 200 + 150 ms, because runs start at multiples of the interval.
	FastCheckEvery    = 100 * time.Millisecond
	FastCheckTimeout  = 150 * time.Millisecond
	FastCheckFailures = 2

	FastDiskHung = 400 * time.Millisecond // a call on the active node's disk
	// FastStreamLost is how long writes wait for a standby. It exceeds FastDiskHung, so that an active node whose own disk hangs still has a standby to move to.
	FastStreamLost = 450 * time.Millisecond

	FastLinkEvery = 100 * time.Millisecond // between two checks of the interfaces of the virtual IPs
	FastLinkLost  = 250 * time.Millisecond
)

// DetectsFast reports whether the service uses the fast detection preset.
func (s *ServiceSpec) DetectsFast() bool { return s != nil && s.Detection == "fast" }

// QueriesApplication reports whether the check waits for a reply from the application, so that a timeout means that it hangs. A timeout of
// any other kind may be caused by the network, a disk or the check itself.
func (c *CheckSpec) QueriesApplication() bool {
	switch c.Kind {
	case "http", "postgres", "mysql", "redis", "dns", "smtp", "rpc":
		return true
	}
	return false
}
