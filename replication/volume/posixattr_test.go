package volume_test

import (
	"fmt"
	"os"
	"sort"
	"strings"

	"golang.org/x/sys/unix"
)

func posixRights(p posix) {
	p.write("root", "x")
	p.say("chmod", unix.Chmod(p.at("root"), 0o600))
	unix.Mkdir(p.at("sticky"), 0o777)
	unix.Chmod(p.at("sticky"), 0o1777)
	unix.Mkdir(p.at("mine"), 0o700)
	p.as(65534, 65534, func() {
		p.file("root", unix.O_RDONLY, 0)
		p.file("root", unix.O_WRONLY, 0)
		p.say("chmod of a foreign file", unix.Chmod(p.at("root"), 0o777))
		p.say("chown", unix.Chown(p.at("root"), 65534, 65534))
		p.say("utimes", unix.Utimes(p.at("root"), []unix.Timeval{{Sec: 1}, {Sec: 1}}))
		p.say("truncate", unix.Truncate(p.at("root"), 0))
		p.write("sticky/theirs", "y")
		p.say("mkdir where there is no right", unix.Mkdir(p.at("mine/x"), 0o755))
		p.say("unlink", unix.Unlink(p.at("root")))
		p.say("link of a foreign file", unix.Link(p.at("root"), p.at("sticky/l")))
		p.say("setxattr", unix.Setxattr(p.at("root"), "user.x", []byte("1"), 0))
		p.say("trusted", unix.Setxattr(p.at("sticky/theirs"), "trusted.x", []byte("1"), 0))
		p.say("mknod", unix.Mknod(p.at("sticky/dev"), unix.S_IFCHR|0o600, 259))
		p.say("give away", unix.Chown(p.at("sticky/theirs"), 1, -1))
	})
	p.as(1000, 1000, func() {
		p.say("unlink in a sticky directory", unix.Unlink(p.at("sticky/theirs")))
		p.say("rename in a sticky directory", unix.Rename(p.at("sticky/theirs"), p.at("sticky/x")))
	})
	for _, n := range []string{"root", "sticky", "sticky/theirs"} {
		p.stat(n)
	}
}

func posixModes(p posix) {
	unix.Mkdir(p.at("sg"), 0o777)
	p.say("chown", unix.Chown(p.at("sg"), 0, 1000))
	p.say("chmod g+s", unix.Chmod(p.at("sg"), 0o2777))
	p.write("sg/f", "x")
	unix.Mkdir(p.at("sg/d"), 0o750)
	unix.Symlink("f", p.at("sg/s"))
	unix.Mknod(p.at("sg/p"), unix.S_IFIFO|0o640, 0)
	for _, n := range []string{"f", "d", "s", "p"} {
		p.stat("sg/" + n)
	}
	for _, mode := range []uint32{0o6755, 0o6711, 0o6644, 0o2755, 0o2745, 0o4755} {
		p.write("m", "text")
		p.say("chown", unix.Chown(p.at("m"), 65534, 65534))
		p.say(fmt.Sprintf("chmod %o", mode), unix.Chmod(p.at("m"), mode))
		p.as(65534, 65534, func() {
			fd := p.file("m", unix.O_WRONLY, 0)
			_, err := unix.Pwrite(fd, []byte("T"), 0)
			p.say("write by the owner", err)
			unix.Close(fd)
		})
		p.stat("m")
		unix.Chmod(p.at("m"), mode)
		p.as(65534, 65534, func() { p.say("truncate by the owner", unix.Truncate(p.at("m"), 1)) })
		p.stat("m")
		unix.Chmod(p.at("m"), mode)
		p.say("write by root", os.WriteFile(p.at("m"), []byte("root"), 0))
		p.stat("m")
		unix.Chmod(p.at("m"), mode)
		p.say("chown by root", unix.Chown(p.at("m"), 1, -1))
		p.stat("m")
		unix.Chmod(p.at("m"), mode)
		p.say("chown to nobody new", unix.Chown(p.at("m"), -1, -1))
		p.stat("m")
		unix.Unlink(p.at("m"))
	}
	unix.Mkdir(p.at("d"), 0o755)
	unix.Chmod(p.at("d"), 0o6755)
	unix.Chown(p.at("d"), 1, 1)
	p.stat("d")
	old := unix.Umask(0o027)
	p.write("u", "")
	p.say("mkdir", unix.Mkdir(p.at("ud"), 0o777))
	unix.Umask(old)
	p.stat("u")
	p.stat("ud")
}

func posixTimes(p posix) {
	p.write("f", "x")
	p.write("g", "x")
	unix.Mkdir(p.at("d"), 0o755)
	ns := func(sec, nsec int64) unix.Timespec { return unix.Timespec{Sec: sec, Nsec: nsec} }
	show := func(name string) {
		var st unix.Stat_t
		unix.Lstat(p.at(name), &st)
		fmt.Println(name, "atime", st.Atim, "mtime", st.Mtim)
	}
	set := func(name string, a, m unix.Timespec) {
		p.say("utimensat "+name, unix.UtimesNanoAt(unix.AT_FDCWD, p.at(name), []unix.Timespec{a, m}, unix.AT_SYMLINK_NOFOLLOW))
	}
	unix.Symlink("f", p.at("s"))
	for _, name := range []string{"f", "d", "s"} {
		set(name, ns(1e9, 123456789), ns(1e9+5, 987654321))
		show(name)
		set(name, ns(0, unix.UTIME_OMIT), ns(77, 7))
		show(name)
		set(name, ns(-5, 500), ns(0, unix.UTIME_OMIT))
		show(name)
	}
	p.later("ctime", "f", ctime, func() { set("f", ns(1, 0), ns(1, 0)) })
	p.later("ctime", "f", ctime, func() { unix.Chmod(p.at("f"), 0o644) })
	p.later("ctime", "f", ctime, func() { unix.Chown(p.at("f"), -1, -1) })
	p.later("ctime", "f", ctime, func() { unix.Link(p.at("f"), p.at("l")) })
	p.later("ctime", "f", ctime, func() { unix.Unlink(p.at("l")) })
	p.later("ctime", "f", ctime, func() { unix.Rename(p.at("f"), p.at("f2")); unix.Rename(p.at("f2"), p.at("f")) })
	p.later("ctime", "f", ctime, func() { unix.Setxattr(p.at("f"), "user.a", []byte("1"), 0) })
	p.later("mtime", "f", mtime, func() { unix.Truncate(p.at("f"), 1) })
	p.later("mtime", "f", mtime, func() { unix.Truncate(p.at("f"), 10) })
	p.later("mtime", "g", mtime, func() { os.WriteFile(p.at("g"), []byte("yy"), 0) })
	p.later("ctime", "g", ctime, func() { os.WriteFile(p.at("g"), []byte("yy"), 0) })
	p.later("mtime", "d", mtime, func() { os.WriteFile(p.at("d/x"), nil, 0o644) })
	p.later("mtime", "d", mtime, func() { unix.Unlink(p.at("d/x")) })
	p.later("mtime", "d", mtime, func() { unix.Mkdir(p.at("d/y"), 0o755) })
	p.later("mtime", "d", mtime, func() { unix.Rmdir(p.at("d/y")) })
	p.later("mtime", "g", mtime, func() {
		fd, _ := unix.Open(p.at("g"), unix.O_WRONLY, 0)
		unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 1)
		unix.Close(fd)
	})
	p.later("mtime", "g", mtime, func() {
		fd, _ := unix.Open(p.at("g"), unix.O_RDWR, 0)
		m, err := unix.Mmap(fd, 0, 2, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err == nil {
			m[0] = 'z'
			unix.Msync(m, unix.MS_SYNC)
			unix.Munmap(m)
		}
		unix.Close(fd)
	})
}

func posixXattr(p posix) {
	p.write("f", "x")
	unix.Symlink("f", p.at("s"))
	unix.Mkdir(p.at("d"), 0o755)
	unix.Mknod(p.at("p"), unix.S_IFIFO|0o644, 0)
	for _, n := range []string{"f", "d", "s", "p"} {
		for _, a := range []string{"user.a", "trusted.a", "security.a", "system.a", "nothing.a", "user.", "user." + strings.Repeat("n", 250), "user." + strings.Repeat("n", 251)} {
			what := n + " " + clip([]byte(a))
			p.say("set "+what, unix.Lsetxattr(p.at(n), a, []byte("value"), 0))
			p.say("create "+what, unix.Lsetxattr(p.at(n), a, []byte("other"), unix.XATTR_CREATE))
			p.say("replace "+what, unix.Lsetxattr(p.at(n), a, []byte("third"), unix.XATTR_REPLACE))
			b := make([]byte, 64)
			k, err := unix.Lgetxattr(p.at(n), a, b)
			p.say(fmt.Sprintf("get %s %q", what, b[:max(k, 0)]), err)
			_, err = unix.Lgetxattr(p.at(n), a, b[:2])
			p.say("get too short "+what, err)
		}
		b := make([]byte, 4096)
		k, err := unix.Llistxattr(p.at(n), b)
		var names []string
		for _, s := range strings.Split(string(b[:max(k, 0)]), "\x00") {
			names = append(names, clip([]byte(s)))
		}
		sort.Strings(names)
		p.say(fmt.Sprintf("list %s %q", n, names), err)
		p.say("remove", unix.Lremovexattr(p.at(n), "trusted.a"))
		p.say("remove", unix.Lremovexattr(p.at(n), "trusted.a"))
		p.say("replace what is not there", unix.Lsetxattr(p.at(n), "trusted.b", nil, unix.XATTR_REPLACE))
		p.say("empty", unix.Lsetxattr(p.at(n), "trusted.c", nil, 0))
		k, err = unix.Lgetxattr(p.at(n), "trusted.c", b)
		p.say(fmt.Sprint("empty has ", k), err)
	}
	p.say("a value of 64 KiB and one", unix.Setxattr(p.at("f"), "user.big", make([]byte, 65537), 0))
	p.say("a value that does not fit", unix.Setxattr(p.at("f"), "user.big", make([]byte, 60000), 0))
	p.say("a value that fits", unix.Setxattr(p.at("f"), "user.big", make([]byte, 3000), 0))
	p.stat("f")
}

// acl is an access list as the kernel wants it: (tag, permissions, id) each.
func acl(entries ...[3]uint32) []byte {
	b := []byte{2, 0, 0, 0}
	for _, e := range entries {
		b = append(b, byte(e[0]), 0, byte(e[1]), 0, byte(e[2]), byte(e[2]>>8), byte(e[2]>>16), byte(e[2]>>24))
	}
	return b
}

func posixACL(p posix) {
	const none = 0xffffffff
	list := acl([3]uint32{1, 7, none}, [3]uint32{2, 7, 1000}, [3]uint32{4, 5, none}, [3]uint32{16, 7, none}, [3]uint32{32, 1, none})
	small := acl([3]uint32{1, 6, none}, [3]uint32{4, 4, none}, [3]uint32{32, 0, none})
	show := func(n string) {
		p.stat(n)
		for _, a := range []string{"system.posix_acl_access", "system.posix_acl_default"} {
			b := make([]byte, 256)
			k, err := unix.Getxattr(p.at(n), a, b)
			p.say(fmt.Sprintf("%s of %s %x", a, n, b[:max(k, 0)]), err)
		}
	}
	for i, def := range [][]byte{list, small} {
		d := fmt.Sprint("d", i)
		unix.Mkdir(p.at(d), 0o755)
		p.say("default", unix.Setxattr(p.at(d), "system.posix_acl_default", def, 0))
		show(d)
		old := unix.Umask(0o077)
		p.write(d+"/f", "x")
		p.say("mkdir", unix.Mkdir(p.at(d+"/sub"), 0o770))
		p.say("mknod", unix.Mknod(p.at(d+"/p"), unix.S_IFIFO|0o666, 0))
		p.say("symlink", unix.Symlink("x", p.at(d+"/s")))
		fd, err := unix.Open(p.at(d), unix.O_RDWR|unix.O_TMPFILE, 0o666)
		p.say("tmpfile", err)
		p.say("linkat", unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd), unix.AT_FDCWD, p.at(d+"/t"), unix.AT_SYMLINK_FOLLOW))
		unix.Close(fd)
		p.write(d+"/sub/deep", "x")
		unix.Umask(old)
		for _, n := range []string{"f", "sub", "p", "t", "sub/deep"} {
			show(d + "/" + n)
		}
		p.stat(d + "/s")
		p.say("remove", unix.Removexattr(p.at(d), "system.posix_acl_default"))
		p.write(d+"/plain", "x")
		show(d + "/plain")
	}
	p.write("f", "secret")
	p.say("access", unix.Setxattr(p.at("f"), "system.posix_acl_access", list, 0))
	show("f")
	p.as(1000, 1000, func() { p.cat("f") })
	p.say("chmod", unix.Chmod(p.at("f"), 0o640))
	show("f")
	p.as(1000, 1000, func() { p.cat("f"); p.file("f", unix.O_WRONLY, 0) })
	p.as(1001, 1001, func() { p.cat("f") })
	p.say("a list that is none", unix.Setxattr(p.at("f"), "system.posix_acl_access", []byte("rubbish"), 0))
	p.say("default of a file", unix.Setxattr(p.at("f"), "system.posix_acl_default", list, 0))
	p.say("remove", unix.Removexattr(p.at("f"), "system.posix_acl_access"))
	show("f")
}
