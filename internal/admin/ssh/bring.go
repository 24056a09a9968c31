package ssh

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
)

// Cargo is what is brought: a program, or a package with it.
type Cargo struct {
	File string // on this machine; "": nothing, what is there will do
	Kind string // program, dpkg, rpm
}

// bringScript puts a program or package in place. Until `settle` nothing has changed but a folder that is taken away at the end, however that comes.
const bringScript = `
set -e
say() { printf 'hanode: %s=%s\n' "$1" "$2"; }
dest=$1 kind=$2 sum=$3 secret=$4; shift 4
work=; trap '[ -z "$work" ] || rm -rf "$work"' EXIT; trap 'exit 129' HUP INT TERM PIPE
secret=$(dd bs=1 count="$secret" 2>/dev/null)
run=$dest
if [ "$kind" ]; then
  work=$(mktemp -d "${dest%/*}/.hanode.XXXXXX"); chmod 755 "$work"; run=$work/${dest##*/}
  cat > "$work/cargo"
  [ "$(sha256sum < "$work/cargo")" = "$sum  -" ] || { echo 'the uploaded file has the wrong checksum' >&2; exit 1; }
  case $kind in
  dpkg) dpkg-deb --fsys-tarfile "$work/cargo" | tar -xO ".$dest" > "$run" ;;
  rpm) rpm2cpio "$work/cargo" | cpio -i --quiet --to-stdout ".$dest" > "$run" ;;
  *) mv "$work/cargo" "$run" ;;
  esac
  chmod 755 "$run"
fi
settle() {
  case $kind in
  '') ;;
  dpkg) DEBIAN_FRONTEND=noninteractive dpkg -i "$work/cargo" </dev/null >/dev/null ;;
  rpm) rpm -U --oldpackage --replacepkgs "$work/cargo" </dev/null >/dev/null ;;
  *) mv -f "$run" "$dest" ;;
  esac
  [ -z "$work" ] || rm -rf "$work"; work=
}
exempt() { # from needrestart
  rule=/etc/needrestart/conf.d/$1.conf
  [ -z "$2" ] || [ -e "$rule" ] || { mkdir -p "${rule%/*}"; printf %s "$2" > "$rule"; }
}
`

// joinScript makes a member: first the cluster takes it in, which proves the ports, and only then anything is installed.
const joinScript = bringScript + `
unit=$1 text=$2 joined=$3 needrestart=$4; shift 4
if [ -z "$joined" ]; then
  say step 'joining the cluster'
  result=$(printf %s "$secret" | "$run" join --json --token - "$@")
  say joined "$result"
fi
[ -z "$kind" ] || say step 'installing'
settle
if ! [ -e /etc/systemd/system/$unit.service ] && ! [ -e /usr/lib/systemd/system/$unit.service ] && ! [ -e /lib/systemd/system/$unit.service ]; then
  printf %s "$text" > /etc/systemd/system/$unit.service
fi
exempt $unit "$needrestart"
say step 'starting the daemon'
systemctl daemon-reload
systemctl enable $unit </dev/null 2>/dev/null
systemctl start $unit </dev/null
say end yes`

// Joining is how a machine becomes a member.
type Joining struct {
	Unit, UnitText string
	Needrestart    string // the rule that keeps needrestart from restarting the daemon
	Joined         bool   // the cluster has it already: only what was left undone is done
	Token          string
	Args           []string     // of join, without the token
	Warn           func(string) // gets each feature that join found missing there; may be nil
}

// Join makes the machine a member and starts its daemon. took says whether the cluster has taken it in: if not, nothing was changed there.
func (m Machine) Join(ctx context.Context, c Cargo, j Joining, step func(string)) (took bool, err error) {
	joined := ""
	if j.Joined {
		joined, took = "yes", true
	}
	err = m.bring(ctx, c, "/usr/bin/"+j.Unit, joinScript, j.Token, append([]string{j.Unit, j.UnitText, joined, j.Needrestart}, j.Args...), func(key, value string) {
		switch key {
		case "joined":
			took = true
			var result struct{ Warnings []string }
			if json.Unmarshal([]byte(value), &result) == nil && j.Warn != nil {
				for _, w := range result.Warnings {
					j.Warn(w)
				}
			}
		case "step":
			step(value)
		}
	})
	return took, err
}

// replaceScript puts another version in the place of one that runs, and restarts the daemon. The old program lies beside it until the new one runs.
const replaceScript = bringScript + `
unit=$1
if [ "$kind" ]; then
  say step 'installing'
  old=$dest.previous
  [ -e "$old" ] || ln "$dest" "$old" 2>/dev/null || cp -p "$dest" "$old"
  settle
fi
exempt $unit "$2"
say step 'restarting the daemon'
systemctl daemon-reload
systemctl restart $unit </dev/null
say end yes`

// Replace installs another version of a member's program and restarts its daemon. It adds the rule for needrestart if that is missing.
func (m Machine) Replace(ctx context.Context, c Cargo, dest, unit, needrestart string, step func(string)) error {
	return m.bring(ctx, c, dest, replaceScript, "", []string{unit, needrestart}, func(key, value string) {
		if key == "step" {
			step(value)
		}
	})
}

// Forget removes the previous program when the new one has proved itself.
func (m Machine) Forget(ctx context.Context, dest string) error {
	_, err := m.Run(ctx, Script{Text: `rm -f "$1.previous"`, Args: []string{dest}})
	return err
}

func (m Machine) bring(ctx context.Context, c Cargo, dest, script, secret string, args []string, told func(key, value string)) error {
	in, sum := io.Reader(strings.NewReader(secret)), ""
	if c.File != "" {
		f, err := os.Open(c.File)
		if err != nil {
			return err
		}
		defer f.Close()
		if sum, err = sumOf(f); err != nil {
			return err
		}
		in = io.MultiReader(in, f)
	} else {
		c.Kind = ""
	}
	out, err := m.Run(ctx, Script{Text: script, In: in, Args: append([]string{dest, c.Kind, sum, strconv.Itoa(len(secret))}, args...), Each: func(l string) {
		if l, ok := strings.CutPrefix(l, "hanode: "); ok {
			key, value, _ := strings.Cut(l, "=")
			told(key, value)
		}
	}})
	if err == nil && !strings.Contains(out, "hanode: end=yes") {
		err = fmt.Errorf("the script on %s exited prematurely", m)
	}
	return err
}

func sumOf(f *os.File) (string, error) {
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	_, err := f.Seek(0, io.SeekStart)
	return hex.EncodeToString(h.Sum(nil)), err
}
