package handoff

import (
	"strings"
	"testing"
)

func TestOnlyAPrivateDockerDaemonIsAccepted(t *testing.T) {
	const (
		containerd = "containerd --address /run/app/c.sock & "
		dockerd    = "dockerd -H $DOCKER_HOST --containerd=/run/app/c.sock --exec-opt native.cgroupdriver=cgroupfs & "
		both       = containerd + dockerd
		refused    = "daemon docker run"
	)
	find := func(host string, argv ...string) []Finding {
		return Find(Command{Argv: argv, Env: map[string]string{"DOCKER_HOST": host}}, readScript)
	}
	for script, want := range map[string]string{
		both + "docker-compose -f app.yml up":                          "",
		both + "docker compose up; docker run x; docker exec x server": "",
		both + "sudo docker -H unix:///var/run/app/d.sock run x":       "",
		both + "systemctl start app":                                   "daemon systemctl start",
		both + "ctr run x":                                             "daemon ctr run",

		"docker run x":           refused,
		"docker run x; " + both:  refused,
		dockerd + "docker run x": refused,
		containerd + "dockerd -H $DOCKER_HOST & docker run x":                                           refused,
		strings.ReplaceAll(both, "/run/app/c.sock", "/run/containerd/containerd.sock") + "docker run x": refused,
		strings.ReplaceAll(both, "cgroupfs", "systemd") + "docker run x":                                "leaves docker run",

		both + "docker -H unix:///run/docker.sock run x":              refused,
		both + "docker --context default run x":                       refused,
		both + "DOCKER_CONTEXT=default docker run x":                  refused,
		both + "DOCKER_HOST=unix:///run/docker.sock docker run x":     refused,
		both + "env DOCKER_HOST=unix:///run/docker.sock docker run x": refused,
		both + "env -i docker run x":                                  refused,
		both + "unset DOCKER_HOST; docker run x":                      refused,
		both + "sudo docker run x":                                    refused,
	} {
		if got := summary(find("unix:///run/app/d.sock", "unshare", "-Cm", "sh", "-c", script)); got != want {
			t.Errorf("%s\n got %q\nwant %q", script, got, want)
		}
	}
	if got := summary(find("unix:///run/app/d.sock", "sh", "-c", both+"docker run x")); got != "leaves docker run" {
		t.Errorf("without a cgroup namespace: %q", got)
	}
	for _, host := range []string{"", "unix:///var/run/docker.sock", "tcp://db01:2375"} {
		got := find(host, "unshare", "-Cm", "sh", "-c", both+"docker run x")
		if summary(got) != refused || !strings.Contains(got[0].Remedy, "hanode spec example compose") {
			t.Errorf("DOCKER_HOST=%s: %+v", host, got)
		}
	}
}
