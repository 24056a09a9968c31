package handoff

import (
	"path"
	"slices"
	"strings"
)

const dockerHostVar = "DOCKER_HOST"

// privateDaemons are the container daemons that the examined command starts itself, by the paths of their sockets. The containers
// of a private dockerd with a private containerd are descendants of the service.
type privateDaemons struct {
	containerd []string
	dockerd    map[string]bool // true: its containers also stay in the service's cgroup
}

var (
	systemSockets  = []string{"/run/docker.sock", "/run/containerd/containerd.sock"}
	dockerdOptions = []string{"-H", "--host", "--containerd", "--exec-opt", "--data-root", "--exec-root", "-p", "--pidfile", "-l", "--log-level", "--config-file"}
)

// privateSocket returns the path in an address, or "" if that is unknown, remote, or the socket of the system's daemon.
func privateSocket(address string) string {
	socket := path.Clean(strings.TrimPrefix(address, "unix://"))
	if strings.HasPrefix(socket, "/var/run/") {
		socket = strings.TrimPrefix(socket, "/var")
	}
	if !path.IsAbs(socket) || strings.Contains(socket, unknown) || slices.Contains(systemSockets, socket) {
		return ""
	}
	return socket
}

// noteDaemon records a command that starts a private containerd or dockerd.
func (f *frame) noteDaemon(name string, args []string) {
	switch name {
	case "containerd":
		opts, _ := parseOptions(args, "-a", "--address", "-c", "--config", "-l", "--log-level", "--root", "--state")
		if address, _ := opts.value("-a", "--address"); privateSocket(address) != "" {
			f.private.containerd = append(f.private.containerd, privateSocket(address))
		}
	case "dockerd":
		opts, _ := parseOptions(args, dockerdOptions...)
		host, _ := opts.value("-H", "--host")
		containerd, _ := opts.value("--containerd") // without it, dockerd uses the system's containerd if that is running
		if privateSocket(host) == "" || !slices.Contains(f.private.containerd, privateSocket(containerd)) {
			return
		}
		if f.private.dockerd == nil {
			f.private.dockerd = map[string]bool{}
		}
		f.private.dockerd[privateSocket(host)] = f.ownCgroupRoot && slices.Contains(opts, option{"--exec-opt", "native.cgroupdriver=cgroupfs"})
	}
}

// usesPrivateDockerd reports whether a Docker client connects to a private dockerd, and whether that keeps its containers in the service's cgroup.
// DOCKER_HOST counts only if it comes from the spec, because the search does not know which variables a script exports.
func (f *frame) usesPrivateDockerd(name string, args []string) (private, keepsCgroup bool) {
	if name != "docker" && name != "docker-compose" {
		return false, false
	}
	opts, _ := parseOptions(args, slices.Concat(containerOptions, composeOptions)...)
	host, explicit := opts.value("-H", "--host")
	if _, context := f.vars["DOCKER_CONTEXT"]; context || opts.has("-c", "--context") {
		return false, false
	}
	if !explicit && f.vars[dockerHostVar] == (value{text: f.dockerHost}) {
		host = f.dockerHost
	}
	keepsCgroup, private = f.private.dockerd[privateSocket(host)]
	return private, keepsCgroup
}
