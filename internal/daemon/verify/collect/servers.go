package collect

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
)

func (a *app) nginx() {
	if a.main(a.option("-c"), "/etc/nginx/nginx.conf") {
		if given := a.option("-c"); given != "" && !filepath.IsAbs(given) {
			a.err = errors.New("the configuration file of nginx is relative to its prefix")
			return
		}
		a.nginxStatements(statements(a.load(a.out.Config, true), "#"))
	}
	a.nginxStatements(statements([]string{a.option("-g")}, "#"))
}

func (a *app) nginxStatements(all [][]string) {
	for _, words := range all {
		if len(words) < 2 || strings.Contains(words[1], "$") {
			continue
		}
		switch path := absolute(filepath.Dir(a.out.Config), words[1]); words[0] {
		case "include":
			for _, p := range a.matching(path) {
				a.nginxStatements(statements(a.load(p, true), "#"))
			}
		case "ssl_certificate", "ssl_certificate_key", "ssl_dhparam", "ssl_client_certificate":
			if !strings.Contains(words[1], ":") { // data: and engine: are not files
				a.require(path)
			}
		case "listen":
			a.listen(words[1])
		case "daemon":
			a.set["daemon"] = words[1]
		}
	}
}

func (a *app) haproxy() {
	test := []string{a.argv[0], "-c"}
	if dir := a.option("-C"); dir != "" {
		a.err = errors.New("haproxy changes its directory with -C")
		a.out.Rejected.Why = a.err.Error()
		return
	}
	if peer := a.option("-L"); peer != "" {
		test = append(test, "-L", peer)
	}
	for _, given := range a.options("-f") {
		a.main(given)
		test = append(test, "-f", a.out.Config)
		files := []string{a.out.Config}
		if isDir(a.stored(a.resolve(a.out.Config))) {
			files = a.matching(a.out.Config + "/*.cfg")
		}
		for _, p := range files {
			for _, line := range a.load(p, true) {
				if words := strings.Fields(uncomment(line, "#")); len(words) > 1 && words[0] == "bind" && !slices.Contains(words, "transparent") {
					for _, address := range splitList(words[1]) {
						a.listen(address)
					}
				}
			}
		}
	}
	if a.out.Config == "" {
		a.err = errors.New("the command line of haproxy has no -f")
		a.out.Rejected.Why = a.err.Error()
		return
	}
	a.test(test...)
}

func (a *app) bind() {
	if a.option("-t") != "" {
		a.err = errors.New("named runs in a chroot")
	} else if a.main(a.option("-c"), "/etc/bind/named.conf", "/etc/named.conf") {
		a.bindFile(a.out.Config)
		a.test(a.tool("named-checkconf"), a.out.Config)
		return
	}
	a.out.Rejected.Why = a.err.Error()
}

func (a *app) bindFile(path string) {
	depth, zone, file, previous, dynamic := 0, -1, "", "", false
	for _, words := range statements(a.load(path, true), "#", "//") {
		first, last := words[0], words[len(words)-1]
		switch {
		case first == "zone" && last == "{":
			zone, file, dynamic = depth, "", false
		case first == "allow-update" || first == "update-policy":
			dynamic = true
		case first == "none" && previous == "allow-update":
			dynamic = false
		case first == "directory":
			a.set["directory"] = last
		case first == "file":
			file = absolute(a.set["directory"], last)
		case first == "include":
			for _, p := range a.matching(absolute(cmp.Or(a.set["directory"], a.process.Dir), last)) {
				a.bindFile(p)
			}
		}
		previous = first
		if depth += map[string]int{"{": 1, "}": -1}[last]; depth == zone && last == "}" {
			if zone = -1; dynamic && file != "" {
				a.data(filepath.Dir(file))
			}
		}
	}
}

// ini calls f for each setting. Keys are in lower case and without spaces, as Samba compares them.
func (a *app) ini(path string, f func(section, key, value string)) {
	section := ""
	for _, line := range a.load(path, true) {
		if name, ok := strings.CutPrefix(line, "["); ok {
			section, _, _ = strings.Cut(strings.ToLower(name), "]")
		} else if key, value, ok := strings.Cut(line, "="); ok {
			f(section, strings.ToLower(strings.Join(strings.Fields(key), "")), strings.TrimSpace(strings.TrimPrefix(value, ">")))
		}
	}
}

func (a *app) samba() {
	if !a.main(a.option("-s", "--configfile"), "/etc/samba/smb.conf") {
		a.out.Rejected.Why = a.err.Error()
		return
	}
	var shares []string
	paths, writable := map[string]string{}, map[string]bool{}
	a.ini(a.out.Config, func(section, key, value string) {
		yes := slices.Contains([]string{"yes", "true", "1"}, strings.ToLower(value))
		switch {
		case section == "global":
			a.set[key] = value
		case key == "path" && !strings.Contains(value, "%"):
			shares, paths[section] = append(shares, section), value
		case key == "readonly":
			writable[section] = !yes
		case key == "writable" || key == "writeable" || key == "writeok":
			writable[section] = yes
		}
	})
	a.data(cmp.Or(a.set["privatedir"], a.Root+"/var/lib/samba/private"))
	for _, name := range shares {
		if writable[name] {
			a.data(paths[name])
		}
	}
	a.test(a.tool("testparm"), "--suppress-prompt", a.out.Config)
}

func (a *app) ganesha() {
	if !a.main(a.option("-f"), "/etc/ganesha/ganesha.conf") {
		return
	}
	a.ganeshaFile(a.out.Config)
	if !strings.HasPrefix(strings.ToLower(a.set["recoverybackend"]), "rados") {
		a.data(cmp.Or(a.set["recoveryroot"], a.Root+"/var/lib/nfs/ganesha"))
	}
}

func (a *app) ganeshaFile(path string) {
	lines := slices.DeleteFunc(a.load(path, true), func(line string) bool {
		included, ok := strings.CutPrefix(line, "%include")
		if ok {
			a.ganeshaFile(absolute(filepath.Dir(path), unquote(included)))
		}
		return line[0] == '%'
	})
	for _, words := range statements(lines, "#") {
		if key := strings.ToLower(words[0]); len(words) == 2 && key == "path" {
			a.data(words[1])
		} else if len(words) == 2 {
			a.set[key] = words[1]
		}
	}
}

func (a *app) asterisk() {
	if !a.main(a.option("-C"), "/etc/asterisk/asterisk.conf") {
		return
	}
	a.ini(a.out.Config, func(_, key, value string) { a.set[key] = uncomment(value, ";") })
	a.data(cmp.Or(a.set["astdbdir"], a.Root+"/var/lib/asterisk"), cmp.Or(a.set["astspooldir"], a.Root+"/var/spool/asterisk"))
}
