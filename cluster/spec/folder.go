package spec

import (
	"bytes"
	"fmt"
	"strings"
)

// Part is one file of a spec that is kept in a folder.
type Part struct {
	Name string
	Text []byte
}

// Folder is a spec that stands in several files: the text of all, and where each line of it comes from.
type Folder struct {
	Text  []byte
	names []string
	first []int // the line of Text with which each file begins, from 1
}

// Join puts the files of a folder one behind the other. A file that is no HCL at all is refused by name: in the whole text nobody would recognise it.
func Join(parts []Part) (*Folder, error) {
	f, lines := &Folder{}, 1
	for _, p := range parts {
		if what, remedy := foreign(p.Text); what != "" {
			return nil, fmt.Errorf("%s: %s: %s", p.Name, what, remedy)
		}
		text := bytes.TrimPrefix(p.Text, []byte("\ufeff"))
		if len(text) > 0 && text[len(text)-1] != '\n' {
			text = append(bytes.Clone(text), '\n')
		}
		f.names, f.first = append(f.names, p.Name), append(f.first, lines)
		f.Text = append(f.Text, text...)
		lines += bytes.Count(text, []byte("\n"))
	}
	return f, nil
}

// Place says in which file a line of the whole text stands, and in which line there.
func (f *Folder) Place(line int) (file string, there int) {
	for i := len(f.first) - 1; i >= 0; i-- {
		if line >= f.first[i] {
			return f.names[i], line - f.first[i] + 1
		}
	}
	return "", line
}

// NewService is what a service needs to begin with. The rest has defaults, or is written later.
type NewService struct {
	Name    string
	Nodes   []string
	VIPs    []string
	Device  string // the interface of the addresses; "": the one whose network they are in
	Unit    string // a unit of systemd, in the place of Command
	Command []string
	User    string
	Port    int // somebody must accept connections there; 0: nothing is checked
}

// With appends the block of a new service to the text of a spec.
func (s NewService) With(text string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "service %s {\nnodes = %s\n", quote(s.Name), quoteList(s.Nodes))
	for _, a := range s.VIPs {
		if s.Device == "" {
			fmt.Fprintf(&b, "\nvip %s {}\n", quote(a))
			continue
		}
		fmt.Fprintf(&b, "\nvip %s {\ninterface = %s\n}\n", quote(a), quote(s.Device))
	}
	if s.Unit != "" {
		fmt.Fprintf(&b, "\nprocess %s {\nsystemd = %s\n}\n", quote(s.Name), quote(s.Unit))
	}
	if len(s.Command) > 0 {
		fmt.Fprintf(&b, "\nprocess %s {\nstart = %s\n", quote(s.Name), quoteList(s.Command))
		if s.User != "" {
			fmt.Fprintf(&b, "user = %s\n", quote(s.User))
		}
		b.WriteString("}\n")
	}
	if s.Port != 0 {
		fmt.Fprintf(&b, "\ncheck \"port\" {\ntcp = \"127.0.0.1:%d\"\n}\n", s.Port)
	}
	b.WriteString("}\n")
	if text = strings.TrimRight(text, "\r\n\t "); text != "" {
		text += "\n\n"
	}
	return text + string(Format([]byte(b.String())))
}
