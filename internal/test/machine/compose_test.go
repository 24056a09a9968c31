package machine

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
)

const (
	composeVIP    = "10.77.0.69"
	privateDocker = "export DOCKER_HOST=unix:///run/app-docker/docker.sock; cd /srv/app; "
)

// importRedis replaces docker pull, because tests reach no registry.
const importRedis = `mkdir -p /root/image/data; cd /root/image
for p in /usr/bin/redis-server /usr/bin/redis-cli /bin/sh /bin/sleep; do cp -L --parents $p $(ldd $p | grep -o '/[^ ]*') .; done
tar -c . | docker import -c 'ENV PATH=/usr/bin:/bin' - redis:7`

// runcWithoutKeyring is needed because systemd-nspawn has no keyrings.
const runcWithoutKeyring = `#!/bin/sh
for a; do shift; set -- "$@" "$a"; [ "$a" != create ] || set -- "$@" --no-new-keyring; done
exec /usr/sbin/runc "$@"
`

// moveApplication has the commands of "Move an existing application" in docs/guides/containers.md.
const moveApplication = `cd /srv/app
docker save -o docker-images.tar $(docker inspect -f '{{.Config.Image}}' $(docker-compose ps -q))
docker-compose down
mkdir -p docker-volumes && cp -a /var/lib/docker/volumes/app_* docker-volumes/
cd /
`

// workerOverride adds a second container, which logs its starts in a named volume and reaches the first one by name.
const workerOverride = `services:
  worker:
    image: worker:%[1]d
    command: sh -c 'echo %[1]d >>/log/starts; until redis-cli -e -h db -a secret sadd records -%[1]d; do sleep 0.1; done; exec sleep 1d'
    restart: always
    stop_signal: SIGKILL
    depends_on: [db]
    volumes: ["log:/log"]
volumes:
  log:
`

// redisSet keeps the records in a Redis set.
type redisSet struct{ from *nstest.NS }

// ask sends a command, and returns the first line of its reply and the members if that is a list.
func (r redisSet) ask(command string) (reply string, members []string, err error) {
	var conn net.Conn
	if err := r.from.Do(func() (err error) {
		conn, err = net.DialTimeout("tcp", composeVIP+":6379", 200*time.Millisecond)
		return err
	}); err != nil {
		return "", nil, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(2 * time.Second))
	fmt.Fprintf(conn, "AUTH secret\r\n%s\r\nQUIT\r\n", command)
	var lines []string
	for s := bufio.NewScanner(conn); s.Scan(); {
		lines = append(lines, s.Text())
	}
	if len(lines) < 3 || lines[len(lines)-1] != "+OK" {
		return "", nil, errors.New("incomplete reply")
	}
	return lines[1], lines[2:], nil
}

func (r redisSet) write(id int) bool {
	reply, _, _ := r.ask("SADD records " + strconv.Itoa(id))
	return reply == ":1"
}

func (r redisSet) missing(ids []int) ([]int, error) {
	reply, members, err := r.ask("SMEMBERS records")
	if !strings.HasPrefix(reply, "*") {
		return nil, errors.Join(err, errors.New(reply))
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id int) bool { return slices.Contains(members, strconv.Itoa(id)) }), nil
}

func TestExampleCompose(t *testing.T) {
	packages := []string{"docker.io", "docker-compose", "redis-server"}
	if Suite() != Bookworm {
		packages = append(packages, "docker-cli") // docker.io only recommends it
	}
	c := startExampleCluster(t, "app", packages, []string{"redis-server", "dockerd"})
	for _, m := range c.all {
		m.Sh("systemctl disable --now redis-server")
		m.Write("/usr/local/sbin/runc", runcWithoutKeyring, 0o755)
	}
	c.store = redisSet{c.a.Neighbour("10.77.0.90/24")}
	c.setUp("compose", composeVIP, func(line string) string {
		switch {
		case line == "docker pull redis:7":
			return importRedis
		case strings.HasPrefix(line, "hanode volume adopt"): // the application has a past under the system's Docker daemon
			return "cd /srv/app; docker-compose up -d; timeout 60 sh -c 'until redis-cli -e -a secret sadd records 0; do sleep 0.1; done'\n" + moveApplication + line
		}
		return line
	})
	c.acked = []int{0}
	t.Log(c.a.Sh("dockerd --version; docker-compose --version"))

	c.step("the containers are in the service's cgroup", func() {
		for _, what := range c.instances(c.a)() {
			if !strings.Contains(what, "/hanode-a/app/run/compose/") {
				c.Errorf("outside the service's cgroup: %s", what)
			}
		}
	})
	c.step("the system's Docker daemon is refused", func() {
		c.a.Write("/root/system.hcl", c.spec+"service \"other\" {\n  nodes = [\"a\", \"b\"]\n  process \"up\" {\n    start = [\"/usr/bin/docker-compose\", \"up\"]\n  }\n}\n", 0o644)
		out, err := c.a.Try("hanode", "apply", "--yes", "/root/system.hcl")
		if err == nil || !strings.Contains(strings.Join(strings.Fields(out), " "), "hanode spec example compose") {
			c.Errorf("%v:\n%s", err, out)
		}
	})
	c.step("an update reaches the other node, and no outdated container starts", func() {
		update := func(m *Machine, version int) {
			m.Sh(privateDocker + fmt.Sprintf("docker tag redis:7 worker:%d; docker save -o docker-images.tar redis:7 worker:%[1]d", version))
			m.Write("/srv/app/docker-compose.override.yml", fmt.Sprintf(workerOverride, version), 0o644)
		}
		runs := func(version int) {
			c.eventually("the worker reaches the database", func() bool { return len(c.missing([]int{-version})) == 0 })
		}
		update(c.a, 1)
		c.a.Sh("hanode service restart app --yes")
		runs(1)
		c.protectedOn(c.a)
		c.failsOver(c.a.Cut, c.a.Join, func() { update(c.b, 2) }) // a is fenced with a running container of version 1
		runs(2)
		if starts := strings.Fields(c.a.Sh("cat /srv/app/docker-volumes/app_log/_data/starts")); !slices.Equal(starts, []string{"1", "1", "2"}) {
			c.Errorf("the worker started in the versions %v, want 1 on a, 1 on b and 2 on a", starts)
		}
	})
	c.step("a start returns a tag to the saved image", func() {
		const image = privateDocker + "docker inspect -f '{{.Id}}' redis:7"
		saved := c.a.Sh(image)
		c.a.Sh(privateDocker + "docker commit app_db_1 redis:7 || docker commit app-db-1 redis:7; hanode service restart app --yes")
		c.protectedOn(c.a)
		if now := c.a.Sh(image); now != saved {
			c.Errorf("redis:7 is %s, but the other node would run %s", now, saved)
		}
	})
	c.step("dockerd crashes", func() { c.restartsAfter("dockerd") })
	c.survivesFaults(func() {})
	c.step("drill", func() {
		c.drills(func(id int) string { return fmt.Sprintf("redis-cli -a secret sismember records %d | grep -x 1", id) })
	})
	t.Logf("%d acknowledged writes were verified", len(c.acked))
}
