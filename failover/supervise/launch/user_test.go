// With cgo, the C library looks up accounts, and may use other sources than the files.
//go:build !cgo

package launch

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
)

// accounts gives the calling test an /etc of its own.
func accounts(t *testing.T, passwd, groups string) (etc string) {
	nstest.NeedRoot(t)
	etc = t.TempDir()
	must(t, errors.Join(os.WriteFile(etc+"/passwd", []byte(passwd), 0o644), os.WriteFile(etc+"/group", []byte(groups), 0o644)))
	runtime.LockOSThread() // never unlocked, so the namespace ends with the test
	must(t, unix.Unshare(unix.CLONE_NEWNS))
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(t, unix.Mount(etc, "/etc", "", unix.MS_BIND, ""))
	return etc
}

func TestAccountsComeFromPasswdAndGroup(t *testing.T) {
	me, err := user.Current() // which is cached, so it must see the real file
	if err == nil && !slices.Contains(BaseEnv("", ""), "HOME="+me.HomeDir) {
		t.Errorf("the default environment is %q", BaseEnv("", ""))
	}
	etc := accounts(t, "db:x:70:71::/db:\nnegative:x:-2:1::/:\nmember:x:72:72::/:\n",
		"ssl:x:80:db\nnegative:x:-2:member\n")
	if id, err := Lookup("db", "", "90"); err != nil || fmt.Sprint(*id) != "{70 71 [71 80 90] db /db}" {
		t.Errorf("got %v, %v", id, err)
	}
	for name, want := range map[string]string{
		"db": "HOME=/db USER=db LOGNAME=db", "99": "", "unknown": "",
	} {
		if got := strings.Join(BaseEnv(name, "")[2:], " "); got != want {
			t.Errorf("user %q: got %q", name, got)
		}
	}
	for _, name := range []string{"negative", "member"} { // neither may become 0, which is root
		wantError(t, errorOf(Lookup(name, "")), `"-2"`)
	}
	must(t, os.Remove(etc+"/group"))
	wantError(t, errorOf(Lookup("db", "")), "cannot look up the groups")
}
