package lab

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

const (
	cloudHost     = "cloud"
	cloudEndpoint = "http://10.0.0.1:8080"
	cloudAddress  = "192.168.77.50"
	cloudToken    = "test-token"
	azureRoute    = "/subscriptions/00000000-0000-0000-0000-000000000000/resourceGroups/prod/providers/Microsoft.Network/routeTables/clients/routes/web"
	gcpZone       = "/compute/v1/projects/example-project/zones/{zone}"
)

// cloudNodes maps the names that the providers have for a node to its address.
var cloudNodes = map[string]string{"eni-0aaaaaaaaaaaaaaaa": "10.0.0.11", "eni-0bbbbbbbbbbbbbbbb": "10.0.0.12", "europe-west1-b/web-a": "10.0.0.11", "europe-west1-b/web-b": "10.0.0.12"}

// cloudAPI simulates the parts of the providers' APIs that contrib/cloud uses. It also sets the route of its own host, which is the client.
type cloudAPI struct {
	*office
	mu        sync.Mutex
	changes   int
	throttled bool               // the first change of each method is refused
	pending   func()             // a change that takes effect after the next read
	owner     string             // the interface or next hop that has the address
	tables    map[string]string  // AWS: the target of the route in each table
	aliases   map[string]*gcpNIC // by zone and instance
}

type gcpRange struct {
	Range string `json:"ipCidrRange"`
	Name  string `json:"subnetworkRangeName,omitempty"`
}

type gcpNIC struct {
	Name        string     `json:"name,omitempty"`
	Fingerprint string     `json:"fingerprint"`
	Aliases     []gcpRange `json:"aliasIpRanges,omitempty"`
}

var (
	gcpVIP  = gcpRange{Range: cloudAddress + "/32"}
	gcpPods = gcpRange{Range: "10.4.0.0/24", Name: "pods"}
)

func (c *cloudAPI) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owner, c.throttled, c.tables = "", false, map[string]string{"rtb-01111111111111111": "eni-0", "rtb-02222222222222222": "eni-0"}
	c.aliases = map[string]*gcpNIC{"europe-west1-b/web-a": {"nic0", "first", []gcpRange{gcpPods}}, "europe-west1-b/web-b": {"nic0", "first", nil}}
	c.deliverTo("")
}

func (c *cloudAPI) deliverTo(node string) {
	argv := []string{"/bin/ip", "route", "replace", "unreachable", cloudAddress}
	if node != "" {
		argv = []string{"/bin/ip", "route", "replace", cloudAddress, "via", node}
	}
	if res, err := c.world.Host(cloudHost).Exec(c.ctx, world.Cmd{Argv: argv}); err != nil || res.Exit != 0 {
		c.Errorf("%v: %v %s", argv, err, res.Stderr)
	}
}

// invalid refuses a request that a correct client never sends.
func (c *cloudAPI) invalid(w http.ResponseWriter, r *http.Request) {
	c.Errorf("invalid request: %s %s %v", r.Method, r.URL, r.PostForm)
	http.Error(w, "invalid request", http.StatusBadRequest)
}

// accepts reports whether a change may be made now, and refuses it otherwise.
func (c *cloudAPI) accepts(w http.ResponseWriter) bool {
	if !c.throttled || c.pending != nil {
		c.throttled = true
		http.Error(w, "too many requests", http.StatusTooManyRequests)
		return false
	}
	c.changes++
	return true
}

func (c *cloudAPI) finishPending() {
	if c.pending != nil {
		c.pending()
		c.pending = nil
	}
}

func (c *cloudAPI) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", c.invalid)
	mux.HandleFunc("POST /{$}", c.ec2)
	mux.HandleFunc(azureRoute, c.azure)
	mux.HandleFunc("GET "+gcpZone+"/instances/{name}", func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string][]*gcpNIC{"networkInterfaces": {c.aliases[r.PathValue("zone")+"/"+r.PathValue("name")], {Name: "nic1"}}})
	})
	mux.HandleFunc("PATCH "+gcpZone+"/instances/{name}/updateNetworkInterface", c.gcpUpdate)
	mux.HandleFunc("POST "+gcpZone+"/operations/{name}/wait", func(w http.ResponseWriter, r *http.Request) {
		if r.PathValue("name") != "operation-"+r.PathValue("zone") {
			c.invalid(w, r)
			return
		}
		c.finishPending()
		fmt.Fprint(w, `{"status": "DONE"}`)
	})
	signed := regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=` + cloudToken + `/\d{8}/eu-west-1/ec2/aws4_request,`)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if auth := r.Header.Get("Authorization"); r.URL.Path == "/" && !signed.MatchString(auth) || r.URL.Path != "/" && auth != "Bearer "+cloudToken {
			http.Error(w, "the credentials were rejected", http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func (c *cloudAPI) ec2(w http.ResponseWriter, r *http.Request) {
	get, result := r.PostFormValue, "<return>true</return>"
	nic := get("NetworkInterfaceId")
	switch action := get("Action"); {
	case action == "DescribeNetworkInterfaces" && cloudNodes[get("NetworkInterfaceId.1")] != "":
		nic = get("NetworkInterfaceId.1")
		addresses := "<item><privateIpAddress>" + cloudNodes[nic] + "</privateIpAddress></item>"
		if c.owner == nic {
			addresses += "<item><privateIpAddress>" + cloudAddress + "</privateIpAddress></item>"
		}
		result = "<networkInterfaceSet><item><privateIpAddressesSet>" + addresses + "</privateIpAddressesSet></item></networkInterfaceSet>"
	case action == "AssignPrivateIpAddresses" && cloudNodes[nic] != "" && get("PrivateIpAddress.1") == cloudAddress && get("AllowReassignment") == "true":
		if !c.accepts(w) {
			return
		}
		c.owner = nic
		c.deliverTo(cloudNodes[nic])
	case action == "DescribeRouteTables" && c.tables[get("RouteTableId.1")] != "":
		result = "<routeTableSet><item><routeSet><item><destinationCidrBlock>10.0.0.0/16</destinationCidrBlock><gatewayId>local</gatewayId></item><item><destinationCidrBlock>" +
			cloudAddress + "/32</destinationCidrBlock><networkInterfaceId>" + c.tables[get("RouteTableId.1")] + "</networkInterfaceId></item></routeSet></item></routeTableSet>"
	case action == "ReplaceRoute" && cloudNodes[nic] != "" && c.tables[get("RouteTableId")] != "" && get("DestinationCidrBlock") == cloudAddress+"/32":
		if !c.accepts(w) {
			return
		}
		if c.tables[get("RouteTableId")] = nic; c.tables["rtb-01111111111111111"] == c.tables["rtb-02222222222222222"] {
			c.deliverTo(cloudNodes[nic])
		}
	default:
		c.invalid(w, r)
		return
	}
	fmt.Fprintf(w, `<%sResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">%s</%[1]sResponse>`, get("Action"), result)
}

func (c *cloudAPI) azure(w http.ResponseWriter, r *http.Request) {
	var route struct {
		Properties struct{ AddressPrefix, NextHopType, NextHopIPAddress string }
	}
	to := &route.Properties
	switch {
	case r.URL.Query().Get("api-version") == "":
		c.invalid(w, r)
	case r.Method == http.MethodGet:
		state := "Succeeded"
		if c.pending != nil {
			state = "Updating"
		}
		fmt.Fprintf(w, `{"name": "web", "properties": {"provisioningState": %q, "addressPrefix": "%s/32", "nextHopType": "VirtualAppliance", "nextHopIpAddress": %q}}`, state, cloudAddress, c.owner)
		c.finishPending()
	case r.Method != http.MethodPut || r.Header.Get("Content-Type") != "application/json" || json.NewDecoder(r.Body).Decode(&route) != nil ||
		to.AddressPrefix != cloudAddress+"/32" || to.NextHopType != "VirtualAppliance":
		c.invalid(w, r)
	case c.accepts(w):
		c.owner, c.pending = to.NextHopIPAddress, func() { c.deliverTo(to.NextHopIPAddress) }
	}
}

func (c *cloudAPI) gcpUpdate(w http.ResponseWriter, r *http.Request) {
	var next gcpNIC
	name := r.PathValue("zone") + "/" + r.PathValue("name")
	nic := c.aliases[name]
	if json.NewDecoder(r.Body).Decode(&next) != nil || nic == nil || r.URL.Query().Get("networkInterface") != "nic0" || next.Fingerprint != nic.Fingerprint ||
		slices.Contains(next.Aliases, gcpPods) != slices.Contains(nic.Aliases, gcpPods) {
		c.invalid(w, r)
		return
	}
	claims := slices.Contains(next.Aliases, gcpVIP)
	if claims && c.owner != "" { // another instance still has the address
		c.invalid(w, r)
		return
	}
	if c.accepts(w) {
		c.pending = func() {
			if nic.Aliases, nic.Fingerprint, c.owner = next.Aliases, fmt.Sprint(c.changes), ""; claims {
				c.owner = name
			}
			c.deliverTo(cloudNodes[c.owner])
		}
		fmt.Fprintf(w, `{"name": "operation-%s", "status": "RUNNING"}`, r.PathValue("zone"))
	}
}

// startCloud serves the API inside the lab's network, which has no route to anywhere else.
func startCloud(o *office) *cloudAPI {
	host, err := o.world.Add(o.ctx, world.Spec{Name: cloudHost, Nics: []world.Nic{{Link: 0, Prefix: "10.0.0.1/24", MAC: "02:00:00:00:00:01"}}})
	must(o.T, err)
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", host.PID()))
	must(o.T, err)
	defer namespace.Close()
	var listener net.Listener
	var wg sync.WaitGroup
	wg.Go(func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			listener, err = net.Listen("tcp", strings.TrimPrefix(cloudEndpoint, "http://"))
		}
	})
	wg.Wait()
	must(o.T, err)
	c := &cloudAPI{office: o}
	server := &http.Server{Handler: c.handler()}
	wg.Go(func() { _ = server.Serve(listener) })
	o.Cleanup(func() { server.Close(); wg.Wait() })
	return c
}

// configures gives the nodes a configuration of the guide, with the stand-in's endpoint and credentials in place of the real ones.
func (c *cloudAPI) configures(config string) {
	config = regexp.MustCompile(`(?m)^(ENDPOINT|TOKEN_COMMAND)=.*\n`).ReplaceAllString(config, "")
	config += fmt.Sprintf("ENDPOINT=%s\nTOKEN_COMMAND='echo %s'\nAWS_ACCESS_KEY_ID=%[2]s\nAWS_SECRET_ACCESS_KEY=none\nAWS_EC2_METADATA_DISABLED=true\n", cloudEndpoint, cloudToken)
	for _, host := range []string{nodeA, nodeB} {
		c.putFile(host, "/etc/hanode/cloud.conf", config)
	}
}

func (c *cloudAPI) reachesNode(node string) {
	c.Helper()
	c.sees(cloudHost, "curl -s --noproxy '*' --max-time 3 http://"+cloudAddress+":8000/hostname | sed 's/.*/node &./'", "node "+node+".", identityWait)
}

// The spec and the configurations are those of the guide.
func TestIdentityInTheCloudsAgainstAStandIn(t *testing.T) {
	o := identityOffice(t, "cloud")
	c := startCloud(o)
	script, err := os.ReadFile("../../../contrib/cloud/hanode-cloud-address")
	must(t, err)
	packagesOf(t, "awscli")
	o.brings("awscli", nodeA, nodeB)
	for _, host := range []string{nodeA, nodeB} {
		o.putFile(host, "/usr/local/sbin/hanode-cloud-address", string(script))
	}
	o.installs("for p in "+o.world.Dir()+"/debs/awscli/*.deb; do dpkg-deb --fsys-tarfile $p | tar -x --keep-directory-symlink -C / --exclude=examples; done", nodeA, nodeB)
	service := strings.Replace(fencedBlocks(t, "addresses.md", "The service", "hcl")[0], "  hook ",
		"process \"web\" { start = [\"/usr/bin/python3\", \"-m\", \"http.server\", \"8000\", \"--directory\", \"/etc\"] }\nhook ", 1)
	for _, provider := range []string{"Azure", "AWS", "Google Cloud"} {
		for _, config := range fencedBlocks(t, "addresses.md", provider, "sh") {
			t.Log(strings.Fields(config)[0])
			c.reset()
			c.configures(config)
			o.applies(service)
			active, standby := o.protectedOn("web")
			c.reachesNode(active)
			o.sh(active, "hanode switchover web")
			c.reachesNode(standby)
			switch provider {
			case "Azure":
				o.tells(standby, "sed 's/echo "+cloudToken+"/echo wrong/; $a WAIT=0' /etc/hanode/cloud.conf > wrong; HANODE_NODE="+standby+" hanode-cloud-address wrong", 1, "the credentials were rejected")
				c.mu.Lock()
				c.owner = "10.0.0.99"
				c.deliverTo("")
				c.mu.Unlock()
				c.reachesNode(standby) // the check has corrected it
			case "Google Cloud":
				o.protectedOn("web")
				must(t, o.world.Host(standby).Die(o.ctx))
				c.reachesNode(active)
				return
			}
			o.applies("", "--remove web")
		}
	}
}
