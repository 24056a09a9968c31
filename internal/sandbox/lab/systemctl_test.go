package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// The hosts of the lab have no systemd: their first process is the lab's. In its place stand these two commands. They read the unit files that the product,
// its packages and those of the distribution ship, and heed what decides whether a daemon lives and what it may do: ExecStartPre, ExecStart, ExecStop, Type,
// User, Group, RuntimeDirectory, Environment, Restart, RestartSec, RestartPreventExitStatus, Delegate, KillMode, KillSignal, TimeoutStopSec, OOMScoreAdjust, the
// limits, NoNewPrivileges, ProtectSystem, ProtectHome and PrivateTmp. Dependencies between units, and all else, they leave out.
const (
	systemctlCommand = "systemctl"
	keeperCommand    = "unit-keeper"
)

const wantsDir = "/etc/systemd/system/multi-user.target.wants"

// unitFile is a unit by its keys. Keys of all sections are in one map: none stands in two.
type unitFile struct {
	name, path string
	keys       map[string][]string
}

func readUnit(name string) (*unitFile, error) {
	name = strings.TrimSuffix(name, ".service")
	file, instance, many := strings.Cut(name, "@") // postgresql@15-main is made of postgresql@.service
	if many {
		file += "@"
	}
	for _, dir := range []string{"/etc/systemd/system", "/usr/lib/systemd/system"} {
		u := &unitFile{name: name, path: filepath.Join(dir, file+".service"), keys: map[string][]string{}}
		b, err := os.ReadFile(u.path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		text := strings.NewReplacer("\\\n", " ", "%n", name+".service", "%i", instance, "%%", "%", "$$", "$").Replace(string(b))
		for _, l := range strings.Split(text, "\n") {
			if key, value, ok := strings.Cut(strings.TrimSpace(l), "="); ok && !strings.HasPrefix(l, "#") {
				u.keys[key] = append(u.keys[key], value)
			}
		}
		return u, nil
	}
	return nil, fmt.Errorf("Unit %s.service could not be found.", name)
}

func (u *unitFile) get(key, otherwise string) string {
	if v := u.keys[key]; len(v) > 0 {
		return v[len(v)-1]
	}
	return otherwise
}

func (u *unitFile) seconds(key string, otherwise int) time.Duration {
	n, err := strconv.Atoi(strings.TrimSuffix(u.get(key, ""), "s"))
	if err != nil {
		n = otherwise
	}
	return time.Duration(n) * time.Second
}

func (u *unitFile) pidFile() string { return "/run/unit-" + u.name + ".pid" }  // of its keeper and its main process
func (u *unitFile) said() string    { return "/run/unit-" + u.name + ".said" } // its state, and what it says of itself
func (u *unitFile) group() string   { return filepath.Join(os.Getenv("LAB_CGROUP"), u.name+".service") }

func (u *unitFile) keeper() int {
	var pid int
	b, _ := os.ReadFile(u.pidFile())
	_, _ = fmt.Sscan(string(b), &pid)
	if pid > 0 && syscall.Kill(pid, 0) == nil {
		return pid
	}
	return 0
}

func (u *unitFile) state() string {
	b, _ := os.ReadFile(u.said())
	state, _, _ := strings.Cut(string(b), "\n")
	if u.keeper() == 0 && state != "failed" {
		return "inactive"
	}
	return state
}

// systemctlMain is systemctl.
func systemctlMain(args []string) int {
	var verb string
	var names []string
	now := false
	for _, a := range args {
		switch {
		case a == "--now":
			now = true
		case strings.HasPrefix(a, "-"):
		case verb == "":
			verb = a
		default:
			names = append(names, a)
		}
	}
	if verb == "daemon-reload" {
		return 0
	}
	worst := 0
	for _, name := range names {
		u, err := readUnit(name)
		if err == nil {
			err = u.order(verb, now)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			worst = 1
		}
	}
	return worst
}

func (u *unitFile) order(verb string, now bool) error {
	link := filepath.Join(wantsDir, u.name+".service")
	switch verb {
	case "enable", "preset":
		if err := os.MkdirAll(wantsDir, 0o755); err != nil {
			return err
		}
		if err := os.Symlink(u.path, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if now {
			return u.start()
		}
	case "disable":
		if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if now {
			return u.stop()
		}
	case "start":
		return u.start()
	case "stop":
		return u.stop()
	case "show": // with --property=MainPID --value
		var keeper, main int
		if b, err := os.ReadFile(u.pidFile()); err == nil && u.keeper() != 0 {
			_, _ = fmt.Sscan(string(b), &keeper, &main)
		}
		fmt.Println(main)
	case "is-enabled":
		if _, err := os.Lstat(link); err != nil {
			return errors.New("disabled")
		}
		fmt.Println("enabled")
	case "restart":
		return errors.Join(u.stop(), u.start())
	case "status", "is-active":
		b, _ := os.ReadFile(u.said())
		_, says, _ := strings.Cut(string(b), "\n")
		fmt.Printf("%s.service - %s\n     Loaded: loaded (%s)\n     Active: %s\n     Status: %q\n", u.name, u.get("Description", ""), u.path, u.state(), says)
		if u.state() != "active" {
			return errors.New(u.name + " does not run")
		}
	default:
		return fmt.Errorf("systemctl %s: not in the lab", verb)
	}
	return nil
}

// start returns when the unit is active, as systemctl does.
func (u *unitFile) start() error {
	if u.keeper() != 0 {
		return nil
	}
	_ = os.Remove(u.said())
	log, err := os.OpenFile(filepath.Join(os.Getenv("LAB_LOG"), u.name+".log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command("/proc/self/exe", "demo", keeperCommand, u.name)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	for end := time.Now().Add(90 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		b, _ := os.ReadFile(u.said())
		switch state, _, _ := strings.Cut(string(b), "\n"); state {
		case "active", "inactive":
			return nil
		case "failed", "activating again":
			return fmt.Errorf("Job for %s.service failed because the control process exited with error code.\nSee \"systemctl status %[1]s.service\" and \"journalctl -xeu %[1]s.service\" for details.", u.name)
		}
	}
	return fmt.Errorf("%s.service: start operation timed out", u.name)
}

// stop ends the unit, and what is part of it.
func (u *unitFile) stop() error {
	running, _ := filepath.Glob("/run/unit-*.pid")
	for _, f := range running {
		part, err := readUnit(strings.TrimSuffix(strings.TrimPrefix(f, "/run/unit-"), ".pid"))
		if err == nil && part.get("PartOf", "") == u.name+".service" {
			_ = part.stop()
		}
	}
	pid := u.keeper()
	if pid == 0 {
		return nil
	}
	_ = syscall.Kill(pid, syscall.SIGTERM)
	for syscall.Kill(pid, 0) == nil {
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// keeperMain is what systemd does for one unit while it is started.
func keeperMain(name string) int {
	u, err := readUnit(name)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	notify := "/run/notify-" + name
	_ = os.Remove(notify)
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: notify, Net: "unixgram"})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	_ = os.Chmod(notify, 0o666)
	says := make(chan string)
	go func() {
		for b := make([]byte, 4096); ; {
			n, err := conn.Read(b)
			if err != nil {
				return
			}
			says <- string(b[:n])
		}
	}()
	for {
		state, again := u.run(stop, says, notify)
		u.tell(state, "")
		if !again {
			if dir := u.get("RuntimeDirectory", ""); dir != "" {
				_ = os.RemoveAll("/run/" + dir)
			}
			return 0
		}
		select {
		case <-stop:
			u.tell("inactive", "")
			return 0
		case <-time.After(u.seconds("RestartSec", 1)):
		}
	}
}

func (u *unitFile) tell(state, words string) {
	_ = os.WriteFile(u.said()+".new", []byte(state+"\n"+words), 0o644)
	_ = os.Rename(u.said()+".new", u.said())
}

// run is one life of the unit's processes. It answers with the state afterwards, and whether there is to be another.
func (u *unitFile) run(stop chan os.Signal, says chan string, notify string) (state string, again bool) {
	owner := u.get("User", "root") + ":" + u.get("Group", "")
	if dir := u.get("RuntimeDirectory", ""); dir != "" {
		if out, err := exec.Command("/bin/sh", "-c", `install -d -m "$2" "/run/$1" && chown "$3" "/run/$1"`, "sh", dir, u.get("RuntimeDirectoryMode", "0755"), owner).CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %s\n", dir, out)
		}
	}
	for _, before := range u.keys["ExecStartPre"] {
		if err := u.command(before, notify).Run(); err != nil && !strings.HasPrefix(before, "-") {
			return "failed", false
		}
	}
	cmd := u.command(u.get("ExecStart", "/bin/false"), notify)
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return "failed", false
	}
	_ = os.WriteFile(u.pidFile(), fmt.Appendf(nil, "%d %d\n", os.Getpid(), cmd.Process.Pid), 0o644)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	kind := u.get("Type", "simple")
	if kind == "simple" || kind == "exec" {
		u.tell("active", "")
	}
	active, words := false, ""
	for {
		select {
		case s := <-says:
			for _, l := range strings.Split(s, "\n") {
				active = active || l == "READY=1"
				if w, ok := strings.CutPrefix(l, "STATUS="); ok {
					words = w
				}
			}
			if active {
				u.tell("active", words)
			}
		case err := <-ended:
			if err == nil && (kind == "forking" || u.get("RemainAfterExit", "no") == "yes") { // its children go on, or there is nothing to go on
				ended, active = nil, true
				u.tell("active", "")
				continue
			}
			return u.after(cmd.ProcessState.ExitCode())
		case <-stop:
			u.tell("deactivating", words)
			u.end(cmd.Process.Pid, ended, says, notify)
			return "inactive", false
		}
	}
}

// after decides by Restart what follows the end of the main process.
func (u *unitFile) after(status int) (string, bool) {
	for _, s := range strings.Fields(u.get("RestartPreventExitStatus", "")) {
		if s == strconv.Itoa(status) {
			return "failed", false
		}
	}
	if how := u.get("Restart", "no"); how == "always" || how == "on-failure" && status != 0 {
		return "activating again", true
	}
	if status == 0 {
		return "inactive", false
	}
	return "failed", false
}

// end stops the processes as the unit says.
func (u *unitFile) end(main int, ended chan error, says chan string, notify string) {
	for _, s := range u.keys["ExecStop"] {
		_ = u.command(s, notify).Run()
	}
	sig := syscall.SIGTERM
	if u.get("KillSignal", "") == "SIGINT" {
		sig = syscall.SIGINT
	}
	_ = syscall.Kill(main, sig)
	if u.get("KillMode", "control-group") != "process" {
		u.signal(sig)
	}
	late := time.After(u.seconds("TimeoutStopSec", 90))
	for gone := ended == nil; !gone; {
		select {
		case <-says: // nobody who says something may be held up
		case <-ended:
			gone = true
		case <-late:
			_ = syscall.Kill(main, syscall.SIGKILL)
		}
	}
	if u.get("KillMode", "control-group") != "process" {
		for end := time.Now().Add(2 * time.Second); u.signal(0) && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		}
		u.signal(syscall.SIGKILL)
	}
}

// signal reaches all processes of the unit's control group, and says whether there are any.
func (u *unitFile) signal(sig syscall.Signal) bool {
	b, _ := os.ReadFile(filepath.Join(u.group(), "cgroup.procs"))
	for _, f := range strings.Fields(string(b)) {
		if pid, err := strconv.Atoi(f); err == nil && pid > 1 {
			_ = syscall.Kill(pid, sig)
		}
	}
	return len(b) > 0
}

// command is one Exec line with the surroundings that the unit gives it. Each program in the chain becomes the next one, so that its pid is the main process's.
func (u *unitFile) command(line, notify string) *exec.Cmd {
	line = strings.TrimLeft(line, "-+!@:")
	script := `mkdir -p "$LAB_GROUP" && echo $$ > "$LAB_GROUP/cgroup.procs"; unset LAB_GROUP; `
	may := " 2>/dev/null || true; " // a container may be refused what systemd is not
	script += "(echo " + u.get("OOMScoreAdjust", "0") + " > /proc/$$/oom_score_adj)" + may
	for _, l := range [][2]string{{"LimitRTPRIO", "rtprio"}, {"LimitMEMLOCK", "memlock"}, {"LimitNOFILE", "nofile"}} {
		if v := u.get(l[0], ""); v != "" {
			script += "prlimit --pid $$ --" + l[1] + "=" + strings.Replace(v, "infinity", "unlimited", 1) + may
		}
	}
	script += "exec"
	mounts := ""
	if u.get("PrivateTmp", "no") == "yes" || u.get("PrivateTmp", "no") == "true" {
		mounts += "mount -t tmpfs -o mode=1777 tmpfs /tmp; "
	}
	if u.get("ProtectHome", "no") == "yes" {
		mounts += "mount -t tmpfs -o mode=000 tmpfs /root; mount -t tmpfs -o mode=000 tmpfs /home; "
	}
	if u.get("ProtectSystem", "no") == "full" {
		mounts += "for d in /usr /etc; do mount --bind $d $d; mount -o remount,bind,ro $d; done; "
	}
	if mounts != "" {
		script += " unshare --mount --propagation slave sh -c '" + mounts + `exec "$0" "$@"'`
	}
	if u.get("NoNewPrivileges", "no") == "yes" {
		script += " setpriv --no-new-privs"
	}
	if user := u.get("User", ""); user != "" {
		script += " setpriv --reuid=" + user + " --regid=" + u.get("Group", user) + " --init-groups"
	}
	cmd := exec.Command("/bin/sh", "-c", script+" "+line)
	cmd.Stdout, cmd.Stderr, cmd.Dir = os.Stdout, os.Stderr, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "NOTIFY_SOCKET=" + notify, "LAB_GROUP=" + u.group()}
	for _, e := range u.keys["Environment"] {
		cmd.Env = append(cmd.Env, strings.Trim(e, `"`))
	}
	return cmd
}
