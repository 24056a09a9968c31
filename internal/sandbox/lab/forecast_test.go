package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// forecastVar names the programs whose forecasts are compared with a client's outage, separated by commas, or says all.
const forecastVar = "HANODE_FORECAST"

// forecastCase is a real program, and a request that only a program which is ready answers.
type forecastCase struct {
	name, pkg string // the example and its package; no package: spec is the service
	service   string
	spec      string
	edit      string // a sed script for the example
	prepare   string // typed on both nodes before the spec is applied
	address   string
	request   string // Python expressions of type bytes
	answer    string
	every     time.Duration // how often the client begins a request, and so how exactly it can measure
}

const httpRequest, httpAnswer = `b"GET %s HTTP/1.0\r\n\r\n"`, `b" 200 "`

// slowWeb is Python's web server behind a start that takes 2 seconds.
var slowWeb = forecastCase{name: "python", every: 25 * time.Millisecond, service: "slow", address: "10.0.0.60:8081", request: fmt.Sprintf(httpRequest, "/"), answer: httpAnswer, spec: `
service "slow" {
  nodes = ["a", "b"]
  vip "10.0.0.60/24" {}
  process "http" {
    start = ["/bin/sh", "-c", "sleep 2; exec /usr/bin/python3 -m http.server 8081 --directory /usr/share"]
  }
  check "page" {
    http = "http://127.0.0.1:8081/"
  }
}
`}

var forecastCases = []forecastCase{
	slowWeb,
	// A server that is starting or stopping refuses the session with 57P03. One that is ready asks for a password, or refuses this host with 28000.
	{name: "postgres", every: 25 * time.Millisecond, pkg: "postgresql", service: "db", address: "10.0.0.51:5432", request: `b"\0\0\0\x17\0\3\0\0user\0postgres\0\0"`, answer: `b"^R|C28000"`},
	{name: "mariadb", every: 25 * time.Millisecond, pkg: "mariadb-server", service: "mariadb", address: "10.0.0.54:3306", request: `b""`, answer: `b"MariaDB"`},
	// The request is an SMB2 NEGOTIATE for dialect 2.0.2.
	{name: "samba", every: 50 * time.Millisecond, pkg: "samba", service: "samba", address: "10.0.0.56:445",
		request: `b"\0\0\0\x66\xfeSMB\x40\0" + bytes(58) + b"\x24\0\1\0\1\0" + bytes(30) + b"\2\2"`, answer: `b"\xfeSMB"`},
	{name: "redis", every: 10 * time.Millisecond, pkg: "redis-server", service: "redis", address: "10.0.0.53:6379", request: `b"AUTH secret\r\nSET colour green\r\n"`, answer: `b"OK\r\n.OK"`},
	// An authoritative server. With recursion, BIND caches for a second the SERVFAIL that the check got during the start, and the forecast is that much too long.
	{name: "dns", every: 10 * time.Millisecond, pkg: "bind9", service: "dns", address: "10.0.0.58:53",
		prepare: `sed -i 's/^options {/& recursion no;/' /etc/bind/named.conf.options`,
		request: `b"\0\x20hn\0\0\0\1\0\0\0\0\0\0\2ns\7example\3org\0\0\1\0\1"`, answer: `b"\x0a\0\0\x3a"`},
	{name: "nginx", every: 5 * time.Millisecond, pkg: "nginx", service: "nginx", edit: `/standby *= "hot"/d; /from *=/d`, address: "10.0.0.52:80", request: fmt.Sprintf(httpRequest, "/"), answer: httpAnswer},
	{name: "haproxy", every: 2 * time.Millisecond, pkg: "haproxy", service: "haproxy", address: "10.0.0.55:80", request: fmt.Sprintf(httpRequest, "/alive"), answer: httpAnswer},
}

// forecastClient knows nothing of hanode. It begins a request on a new connection at a fixed rate, so that one lost packet does not stall it.
// Once /root/stop exists and a later request was answered, it prints the longest time without an answer, in milliseconds.
// The second number is the same for a control period before /root/answered was created, in which nothing moved.
const forecastClient = `
import asyncio, os, re, time
answers, last_begun = [], 0
async def ask():
    global last_begun
    begun = time.monotonic()
    r, w = await asyncio.open_connection(%q, %s)
    try:
        w.write(%s)
        got = b""
        while not re.search(%s, got):
            more = await r.read(4096)
            if not more:
                return
            got += more
        answers.append(time.monotonic())
        last_begun = max(last_begun, begun)
    finally:
        w.close()
async def attempt():
    try:
        await asyncio.wait_for(ask(), 0.5)
    except (OSError, asyncio.TimeoutError):
        pass
def longest():
    return 1000 * max(b - a for a, b in zip(answers, answers[1:]))
async def main():
    stop, running, control = None, set(), None
    while stop is None or last_begun < stop:
        task = asyncio.create_task(attempt())
        running.add(task)
        task.add_done_callback(running.discard)
        await asyncio.sleep(%v)
        if control is None and answers and answers[-1] - answers[0] > 0.5:
            control = longest()
            del answers[:-1]
            open("/root/answered", "w").close()
        if stop is None and os.path.exists("/root/stop"):
            stop = time.monotonic()
    print(longest(), control)
asyncio.run(main())
`

// clientOutage is the longest time without an answer that a client on the witness's machine sees during f.
// noise is the longest one just before.
func (o *office) clientOutage(c forecastCase, f func()) (outage, noise time.Duration) {
	o.Helper()
	host, port, _ := strings.Cut(c.address, ":")
	o.types(witnessHost, "rm -f answered stop")
	script := fmt.Sprintf(forecastClient, host, port, c.request, c.answer, c.every.Seconds())
	printed := make(chan string, 1)
	go func() {
		res, err := o.world.Host(witnessHost).Exec(o.ctx, world.Cmd{Argv: []string{"/usr/bin/python3", "-c", script}, Dir: "/root", Timeout: 2 * time.Minute})
		printed <- fmt.Sprintln(string(res.Stdout), string(res.Stderr), err)
	}()
	o.sees(witnessHost, "ls", "answered", 30*time.Second)
	f()
	o.types(witnessHost, "touch stop")
	var ms, control float64
	out := <-printed
	if _, err := fmt.Sscan(out, &ms, &control); err != nil {
		o.Fatalf("the client of %s: %s", c.name, out)
	}
	return time.Duration(ms * float64(time.Millisecond)), time.Duration(control * float64(time.Millisecond))
}

// outcomeOf runs a command with --json.
func (o *office) outcomeOf(host, line string, into any) {
	o.Helper()
	out := o.types(host, line+" --json 2> stderr || { s=$?; cat stderr; exit $s; }")
	if err := json.Unmarshal([]byte(out), into); err != nil {
		o.Fatalf("%s: %v\n%s", line, err, out)
	}
}

// forecastOf is the only forecast in the plan of a command.
func (o *office) forecastOf(host, line string) api.Forecast {
	o.Helper()
	var p api.Plan
	if o.outcomeOf(host, line+" --plan", &p); len(p.Forecasts) != 1 || p.OutageMs != p.Forecasts[0].OutageMs || p.ExpectedMs == 0 {
		o.Fatalf("%s --plan: %+v", line, p)
	}
	return p.Forecasts[0]
}

// switchesOver wants the command to return only when the service is ready.
func (o *office) switchesOver(service string) {
	o.Helper()
	var out api.Outcome
	if o.outcomeOf(nodeA, "hanode switchover --yes "+service, &out); out.ReadyMs <= 0 {
		o.Errorf("the switchover returned before %s was ready: %+v", service, out)
	}
}

func (o *office) protects(service string) {
	o.Helper()
	o.types(nodeA, "hanode wait "+service+" --for protected --timeout 50s")
}

// forecastResolution is the error that scheduling and the run time of a check can cause, however short the outage is.
const forecastResolution = 300 * time.Millisecond

// comparesForecast reads the forecast, measures the switchover that it predicts, and reports whether they are within a factor of two.
func (o *office) comparesForecast(c forecastCase) bool {
	o.Helper()
	o.protects(c.service)
	f := o.forecastOf(nodeA, "hanode switchover "+c.service)
	if f.Basis != api.ForecastMeasured {
		o.Fatalf("after a switchover of %s: %+v", c.name, f)
	}
	outage, noise := o.clientOutage(c, func() { o.switchesOver(c.service) })
	o.Logf("%s: the forecast was %s; the client had no answer for %v (%v without a move)", c.name, f.Text, outage.Round(time.Millisecond), noise.Round(time.Millisecond))
	forecast := f.OutageMs.D()
	within := forecast <= 2*outage && outage <= 2*forecast
	// The client overstates an outage by up to its own resolution at each end.
	if !within && (forecast-outage).Abs() > forecastResolution+2*noise {
		o.Errorf("%s: the forecast is off by more than a factor of two and more than %v", c.name, forecastResolution)
	}
	return within
}

// addsService applies the spec with one more service, under a profile that a busy machine keeps.
func (o *office) addsService(c forecastCase) {
	o.Helper()
	add := "cat >> ha.hcl <<'END'\n" + c.spec + "END"
	if c.spec == "" {
		add = fmt.Sprintf("hanode spec example %s | sed '%s' >> ha.hcl", c.name, c.edit)
	}
	o.types(nodeA, "hanode spec show > before.hcl; cp before.hcl ha.hcl; "+add)
	o.types(nodeA, "hanode apply ha.hcl")
	o.protects(c.service)
}

// forecastOffice is a cluster without services.
func forecastOffice(t *testing.T, within time.Duration) *office {
	o := quickOffice(t, within)
	o.types(nodeA, `printf 'cluster {\n  profile = "wan"\n}\n' > empty.hcl; hanode apply --yes --remove web empty.hcl`)
	return o
}

func TestAForecastComesFromTheMeasuredStopsAndStarts(t *testing.T) {
	onlyInLongSuite(t)
	o := forecastOffice(t, 5*time.Minute)
	o.addsService(slowWeb)
	const switchover = "hanode switchover slow"
	if f := o.forecastOf(nodeA, switchover); f.Basis != api.ForecastPartial || f.OutageMs != api.NotKnown || f.AtLeastMs.D() < 2*time.Second {
		t.Errorf("after the first start: %+v", f)
	}
	o.switchesOver("slow")
	o.comparesForecast(slowWeb)

	o.protects("slow")
	want := o.forecastOf(nodeA, switchover)
	o.types(nodeB, "systemctl restart hanode")
	o.sees(nodeB, switchover+" --plan", "("+want.Decision+")", 30*time.Second)
	o.protects("slow")
	for _, line := range []string{switchover, switchover + " --at 23:59", "hanode member drain a", "hanode service avoid slow --node a", "hanode service restart slow"} {
		if got := o.forecastOf(nodeB, line); got != want {
			t.Errorf("%s on the restarted standby: %+v, want %+v", line, got, want)
		}
	}

	o.types(nodeA, "sed -i 's/sleep 2/sleep 0/' ha.hcl")
	o.sees(nodeA, "hanode apply --plan ha.hcl", "immediately restarts slow", time.Second)
	if f := o.forecastOf(nodeA, "hanode apply ha.hcl"); f.Basis != api.ForecastUnknown || !strings.Contains(f.Text, want.Decision) {
		t.Errorf("the plan of another program: %+v", f)
	}
	o.types(nodeA, "hanode apply --yes ha.hcl")
	if f := o.forecastOf(nodeA, "hanode service restart slow"); f.Basis != api.ForecastUnknown || f.OutageMs != api.NotKnown {
		t.Errorf("after the program was changed: %+v", f)
	}
}

// TestForecastsOfRealProgramsAreWithinAFactorOfTwo switches each program over once, and then compares three more switchovers with their forecasts.
// For at least five programs, all three must be within a factor of two.
func TestForecastsOfRealProgramsAreWithinAFactorOfTwo(t *testing.T) {
	wanted := strings.Split(os.Getenv(forecastVar), ",")
	if wanted[0] == "" || os.Getenv("HANODE_DEBS") == "" {
		t.Skip("downloads packages and takes some minutes: make test-forecast")
	}
	for _, name := range wanted {
		if name != "all" && !slices.ContainsFunc(forecastCases, func(c forecastCase) bool { return c.name == name }) {
			t.Errorf("%s=%s: no such program here", forecastVar, name)
		}
	}
	o := forecastOffice(t, 30*time.Minute)
	var accurate []string
	for _, c := range forecastCases {
		if wanted[0] != "all" && !slices.Contains(wanted, c.name) {
			continue
		}
		o.Run(c.name, func(t *testing.T) {
			at := *o
			at.T = t
			if c.pkg != "" {
				at.setsUp(examples.Find(c.name), c.pkg)
			}
			at.types(nodeA, c.prepare)
			at.types(nodeB, c.prepare)
			at.addsService(c)
			defer at.types(nodeA, "hanode apply --yes --remove "+c.service+" before.hcl")
			at.switchesOver(c.service)
			if within := []bool{at.comparesForecast(c), at.comparesForecast(c), at.comparesForecast(c)}; !slices.Contains(within, false) {
				accurate = append(accurate, c.name)
			}
		})
	}
	if t.Logf("within a factor of two in every switchover: %v", accurate); wanted[0] == "all" && len(accurate) < 5 {
		t.Errorf("only %d programs are within a factor of two", len(accurate))
	}
}

// forecastsSiteSwitchover follows a move to the other site and back.
func (o *office) forecastsSiteSwitchover() {
	o.Helper()
	o.followed()
	f := o.forecastOf(nodeA, "hanode site switchover db")
	if o.Logf("site switchover: %s", f.Text); f.Basis == api.ForecastUnknown || !strings.Contains(f.Text, "measured at the last site switchover") {
		o.Errorf("after two site switchovers: %+v", f)
	}
}
