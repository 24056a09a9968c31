package handoff

import (
	"slices"
	"strings"
)

// Remedies.
const (
	useUnit    = `let hanode run the unit: process "NAME" { systemd = "UNIT.service" }`
	useDirect  = "start the program directly, in the foreground"
	usePodman  = "run the container with podman and --cgroups=disabled (see: hanode spec example podman)"
	useCompose = "give the service a private Docker daemon (see: hanode spec example compose), or " + usePodman
	useQemu    = "run qemu-system or systemd-nspawn --keep-unit as the process, in the foreground"
	useUserKey = `set user = "NAME" and start the program directly`
)

// starter is a program that asks a daemon to start something.
type starter struct {
	to, remedy string
	verbs      []string // that start something; none: every call does
	valued     []string // options whose value is the next word
}

var (
	containerOptions = []string{"-H", "--host", "-c", "--context", "--config", "-l", "--log-level", "-n", "--namespace", "-a", "--address", "--url", "--connection",
		"--root", "--runroot", "--runtime", "--cgroup-manager", "--storage-driver", "--storage-opt", "--tmpdir", "--events-backend"}
	composeOptions = []string{"-f", "--file", "-p", "--project-name", "--project-directory", "--env-file", "--profile", "--ansi", "--progress", "--parallel"}
	containerVerbs = []string{"run", "start", "restart", "up", "deploy"}
	startVerbs     = []string{"start", "restart"}

	starters = map[string]starter{
		"systemctl": {"systemd", useUnit, []string{"start", "restart", "reload-or-restart", "isolate"},
			[]string{"-H", "--host", "-M", "--machine", "-t", "--type", "-p", "--property", "-s", "--signal", "--job-mode", "--root"}},
		"deb-systemd-invoke": {"systemd", useUnit, startVerbs, nil},
		"docker":             {"the Docker daemon", useCompose, containerVerbs, containerOptions},
		"docker-compose":     {"the Docker daemon", useCompose, containerVerbs, composeOptions},
		"nerdctl":            {"containerd", usePodman, containerVerbs, containerOptions},
		"ctr":                {"containerd", usePodman, containerVerbs, containerOptions},
		"podman-remote":      {"the podman service", usePodman, containerVerbs, containerOptions},
		"virsh":              {"libvirt", useQemu, []string{"start", "create", "resume", "restore"}, []string{"-c", "--connect", "-l", "--log", "-d", "--debug"}},
		"machinectl":         {"systemd", useQemu, []string{"start", "shell"}, []string{"-H", "--host", "-M", "--machine", "--uid", "-E", "--setenv"}},
		"lxc":                {"LXD", usePodman, []string{"start", "launch", "restart"}, []string{"--project"}},
		"incus":              {"Incus", usePodman, []string{"start", "launch", "restart"}, []string{"--project"}},
		"snap":               {"systemd", useUnit, startVerbs, nil},
		"supervisorctl":      {"supervisord", useDirect, startVerbs, []string{"-c", "--configuration", "-s", "--serverurl", "-u", "-p"}},
		"sv":                 {"runit", useDirect, []string{"start", "restart", "up", "once"}, []string{"-w"}},
		"monit":              {"monit", useDirect, startVerbs, []string{"-c", "-g"}},
		"pm2":                {"the pm2 daemon", "use pm2-runtime, or " + useDirect, startVerbs, nil},
		"run0":               {"systemd", useUserKey, nil, nil},
	}

	// knownPrograms are classified by name, even where they are scripts.
	knownPrograms = map[string]bool{"service": true, "invoke-rc.d": true, "batch": true, "docker": true, "podman": true, "pg_ctlcluster": true}
)

func isStart(verb string) bool { return slices.Contains(startVerbs, verb) }

// classify judges a command by its own name and arguments.
func (f *frame) classify(name string, args []string) (Finding, bool) {
	daemon := func(command, to, remedy string) (Finding, bool) {
		return Finding{Kind: Daemon, Command: command, To: to, Remedy: remedy}, true
	}
	leaves := func(command, remedy string) (Finding, bool) {
		return Finding{Kind: Leaves, Command: command, Remedy: remedy}, true
	}
	if len(args) == 1 && (args[0] == "--help" || args[0] == "--version") {
		return Finding{}, false
	}
	if s, ok := starters[name]; ok {
		verb := verbOf(args, s.valued)
		switch {
		case s.verbs == nil:
			return daemon(name, s.to, s.remedy)
		case slices.Contains(s.verbs, verb), verb == "exec" && strings.HasSuffix(s.remedy, usePodman) && !f.hook:
			if private, keepsCgroup := f.usesPrivateDockerd(name, args); keepsCgroup {
				return Finding{}, false
			} else if private {
				return leaves(name+" "+verb, "start dockerd as in: hanode spec example compose")
			}
			return daemon(name+" "+verb, s.to, s.remedy)
		case name == "systemctl" && verb == "enable" && slices.Contains(args, "--now"):
			return daemon("systemctl enable --now", s.to, s.remedy)
		}
		return Finding{}, false
	}
	opts, rest := parseOptions(args, wrappers[name].valued...)
	switch name {
	case "systemd-run":
		if opts.has("--scope") {
			return leaves("systemd-run --scope", useDirect)
		}
		return daemon(name, "systemd", "add --scope, or "+useDirect)
	case "service", "invoke-rc.d":
		if len(rest) > 1 && isStart(rest[1]) {
			return daemon(name+" "+rest[1], "systemd", useUnit)
		}
	case "busctl", "dbus-send", "gdbus", "qdbus":
		if method := startMethod.FindString(strings.Join(args, " ")); method != "" {
			return daemon(name+" "+method, "systemd", useUnit)
		}
	case "at", "batch":
		if !opts.has("-l", "-r", "-d", "-c", "-V") {
			return daemon(name, "atd", useDirect)
		}
	case "pg_ctlcluster":
		bypassed := slices.ContainsFunc(args, func(a string) bool {
			return a == "--skip-systemctl-redirect" || a == "--foreground" || a == "-o" || a == "--" || strings.HasPrefix(a, "--options") || strings.HasPrefix(a, "--bindir")
		})
		if slices.ContainsFunc(args, isStart) && !bypassed && f.root && !f.byInit && f.vars["_SYSTEMCTL_SKIP_REDIRECT"].text == "" {
			return daemon(name+" start", "systemd", "add --skip-systemctl-redirect --foreground, or see: hanode spec example postgres")
		}
	case "ssh":
		_, rest = parseOptions(args, strings.Fields("-B -b -c -D -E -e -F -I -i -J -L -l -m -O -o -P -p -Q -R -S -W -w")...)
		if (len(rest) > 1 || len(rest) == 1 && f.stdin != "") && isLocalHost(rest[0]) && !opts.has("-N") {
			return daemon("ssh localhost", "sshd", useUserKey)
		}
	case "podman", "podman-compose":
		global, _ := parseOptions(args, containerOptions...)
		switch verb := verbOf(args, containerOptions); {
		case !slices.Contains(containerVerbs, verb) && verb != "play":
		case global.has("-r", "--remote", "--url", "-c", "--connection"):
			return daemon("podman --remote "+verb, "the podman service", usePodman)
		case !keepsCgroup(args) || !f.root:
			return leaves(name+" "+verb, usePodman)
		}
	case "su", "cgexec", "lxc-start":
		return leaves(name, useUserKey)
	case "runuser":
		if opts.has("-l", "--login") || slices.Contains(args, "-") {
			return leaves("runuser -l", useUserKey)
		}
	case "sudo":
		if opts.has("-i", "--login") {
			return leaves("sudo -i", useUserKey)
		}
	}
	return Finding{}, false
}

// verbOf returns the subcommand, skipping nouns as in "docker container start" and "docker compose -f FILE up".
func verbOf(args, valued []string) string {
	_, rest := parseOptions(args, valued...)
	if len(rest) > 0 && slices.Contains([]string{"container", "compose", "stack", "task", "tasks", "pod", "kube"}, rest[0]) {
		_, rest = parseOptions(rest[1:], composeOptions...)
	}
	if len(rest) == 0 {
		return ""
	}
	return rest[0]
}

func keepsCgroup(args []string) bool {
	line := " " + strings.ReplaceAll(strings.Join(args, " "), "=", " ") + " "
	return strings.Contains(line, " --cgroups split ") || strings.Contains(line, " --cgroups disabled ")
}

func isLocalHost(destination string) bool {
	host := destination[strings.LastIndexByte(destination, '@')+1:]
	return host == "localhost" || host == ownHost || host == "::1" || strings.HasPrefix(host, "127.")
}
