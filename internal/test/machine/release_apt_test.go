package machine

import (
	"bufio"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const repositoryURL = "http://10.0.0.13:8000"

// newMachines boots fresh machines, of which w serves the release over HTTP. They have no other package source.
func (r *releaseRig) newMachines(t *testing.T) *shop {
	ms := StartOn(t, Bookworm, []string{"python3", "curl"}, "a", "b", "w")
	s := &shop{t: t, a: ms[0], b: ms[1], w: ms[2], on: map[string]*Machine{}}
	for _, m := range ms {
		s.on[m.Name] = m
		s.configure(m)
		m.Sh("rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*")
	}
	archive := filepath.Join(t.TempDir(), "repository.tar")
	r.sh(t, `tar -cf "$1" -C dist hanode.asc apt`, archive)
	s.w.Copy(archive, "/root/repository.tar")
	s.w.Sh("mkdir /srv/repository; tar -xf /root/repository.tar -C /srv/repository; systemd-run python3 -m http.server 8000 --directory /srv/repository")
	s.a.Await(time.Minute, "curl -fsS "+repositoryURL+"/hanode.asc")
	return s
}

// aptInstall returns the manual's commands that add the repository and install a package.
func aptInstall(t *testing.T, name string) string {
	script := strings.ReplaceAll(installBlock(t, "sh"), "URL", repositoryURL)
	return "set -e\n" + strings.Replace(script, "apt install hanode", "apt install -y "+name, 1)
}

func (r *releaseRig) runsEverywhere(s *shop) {
	s.t.Helper()
	s.expect(s.a, `hanode member list --json | grep -o '"version":"[^"]*"' | uniq -c`, `3 "version":"`+r.version+`"`)
	for m, name := range map[*Machine]string{s.a: "hanode", s.b: "hanode", s.w: "hanode-witness"} {
		s.expect(m, "dpkg-query -W -f '${Version}' "+name, strings.Replace(r.version, "-", "~", 1))
	}
}

func (r *releaseRig) checkQuickStart(t *testing.T) {
	s := r.newMachines(t)
	const index = "/srv/repository/apt/dists/stable/InRelease"
	s.w.Sh("sed -i.good 's/^Label: .*/Label: changed/' " + index)
	if out, err := s.a.Try("sh", "-c", aptInstall(t, "hanode")); err == nil || !strings.Contains(out+err.Error(), "BADSIG") {
		t.Errorf("apt does not reject a changed index: %v\n%s", err, out)
	}
	s.w.Sh("mv " + index + ".good " + index)

	s.a.Sh(aptInstall(t, "hanode"))
	quickStart := section(t, "README.md", "Quick start")
	s.a.Write("/root/web.hcl", fenced(t, quickStart, "hcl"), 0o644)
	for _, line := range commands(quickStart) {
		if strings.HasSuffix(line, "hanode status") { // a person takes a moment to log in to b
			s.b.Await(10*time.Second, "hanode status")
		}
		s.follow(strings.Replace(line, "./bin/hanode", "hanode", 1))
	}
	s.expect(s.w, "curl -sS http://10.0.0.50:8080/", "hello")
	r.runsEverywhere(s)
}

// recorderProgram acknowledges each line after it has appended it to a file on the volume.
const recorderProgram = `import os, socketserver
log = os.open("/srv/log/lines", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        os.write(log, self.rfile.readline())
        os.fsync(log)
        self.wfile.write(b"ok\n")
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 9000), Handler).serve_forever()
`

const recorderSpec = `cluster {
  profile = "normal"
}
service "log" {
  nodes = ["a", "b"]
  vip "10.0.0.50/24" {}
  volume "data" { path = "/srv/log" }
  process "recorder" { start = ["/usr/bin/python3", "/root/recorder.py"] }
  check "port" { tcp = "127.0.0.1:9000" }
}
`

func (r *releaseRig) checkUpgrade(t *testing.T) {
	r.sh(t, `git clone -q first old; cd old; git checkout -q b047245f; make packages
mv dist/hanode_*.deb ../hanode.deb; mv dist/hanode-witness_*.deb ../hanode-witness.deb`)
	s := r.newMachines(t)
	packages := map[*Machine]string{s.a: "hanode", s.b: "hanode", s.w: "hanode-witness"}
	for m, name := range packages {
		m.Copy(filepath.Join(r.dir, name+".deb"), "/root/old.deb")
		m.Write("/root/recorder.py", recorderProgram, 0o644)
		m.Sh("apt-get install -y /root/old.deb")
	}
	for _, line := range commands(section(t, "README.md", "Quick start"))[:3] {
		s.follow(strings.Replace(line, "./bin/hanode", "hanode", 1))
	}
	s.a.Write("/root/log.hcl", recorderSpec, 0o644)
	s.follow("a#  hanode apply log.hcl && hanode wait log --for protected")
	s.expect(s.a, `hanode member list --json | grep -o '"version":"b047245f' | wc -l`, "3")

	var acknowledged []string
	sent := 0
	writer := Watch(s.a.Neighbour("10.0.0.60/24"), func(dial func(network, addr string) (net.Conn, error)) bool {
		conn, err := dial("tcp", "10.0.0.50:9000")
		if err != nil {
			return false
		}
		defer conn.Close()
		sent++
		fmt.Fprintln(conn, sent)
		if answer, _ := bufio.NewReader(conn).ReadString('\n'); answer != "ok\n" {
			return false
		}
		acknowledged = append(acknowledged, fmt.Sprint(sent))
		return true
	})
	for m, name := range packages {
		m.Sh(aptInstall(t, name))
	}
	s.follow("a#  hanode upgrade run --ssh", "a#  hanode upgrade finish", "a#  hanode wait log --for protected")
	serving := writer.Await(10 * time.Second)
	gap := writer.Gap()
	t.Logf("%d writes were acknowledged, and the longest gap was %v", len(acknowledged), gap)
	if !serving || len(acknowledged) < 100 {
		t.Errorf("the writer was not served throughout")
	}
	r.runsEverywhere(s)

	events := s.a.Sh("hanode events -n 1000 --json")
	if strings.Count(events, `"kind":"granted"`) != 2 || !strings.Contains(events, "log moved from a to b, epoch 2: b took over from a at the request of root") {
		t.Errorf("want the first start, one switchover and no failover:\n%s", events)
	}
	for _, m := range []*Machine{s.a, s.b} {
		s.a.Sh("hanode switchover log --to " + m.Name + " --yes || hanode wait log --for protected")
		stored := map[string]bool{}
		for line := range strings.FieldsSeq(m.Sh("cat /srv/log/lines")) {
			stored[line] = true
		}
		for _, line := range acknowledged {
			if !stored[line] {
				t.Fatalf("the acknowledged write %s is missing on %s", line, m.Name)
			}
		}
		s.a.Sh("hanode wait log --for protected")
	}
}
