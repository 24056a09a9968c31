package spec

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/hanode/hanode/cluster"
)

// UnitHost is what ConvertUnit may ask about the machine. A nil function finds nothing.
type UnitHost struct {
	ReadFile     func(path string) ([]byte, error) // of at most MaxUnitBytes
	IsProgram    func(path string) bool
	PrimaryGroup func(user string) string // "": the user does not exist
	// InheritLimits omits prlimit. It is for a rehearsal, whose daemon does not have the raised limits of hanode.service.
	InheritLimits bool
}

// UnitResult says what becomes of a directive when hanode starts the program without systemd.
type UnitResult string

const (
	UnitHarmless     UnitResult = "harmless"      // it has no effect on the program, or a later line cancels it
	UnitCarried      UnitResult = "carried"       // the spec has the same meaning
	UnitDiffers      UnitResult = "differs"       // it is lost or changed, without granting access to anything
	UnitNeedsSystemd UnitResult = "needs-systemd" // the program could have more rights, or would not start
)

var unitResults = []UnitResult{"", UnitHarmless, UnitCarried, UnitDiffers, UnitNeedsSystemd} // in order of severity

// UnitDirective is one line of a unit and what becomes of it.
type UnitDirective struct {
	File    string     `json:"file"`
	Line    int        `json:"line"`
	Section string     `json:"section"`
	Name    string     `json:"name"`
	Result  UnitResult `json:"result"`
	Notes   []string   `json:"notes,omitempty"`
}

// UnitConversion is a systemd unit as a service block.
type UnitConversion struct {
	// Text is the block to apply. It never gives the program more rights than the unit does: with NeedsSystemd, its process is the unit itself.
	Text string
	// Direct is the block that starts the program without systemd. With NeedsSystemd it lacks restrictions of the unit, and it is
	// empty if no valid block can be written.
	Direct       string
	NeedsSystemd bool
	Directives   []UnitDirective
}

// converter holds the state of one conversion.
type converter struct {
	name       string
	host       UnitHost
	specifiers specifiers
	all        []*assignment
	service    map[string][]*assignment // those of [Service] that are in effect, by directive
	results    map[*assignment]*UnitDirective

	process   cluster.ProcessSpec
	hookList  []cluster.HookSpec
	hookFrom  []string          // the directive of each hook
	variables map[string]string // for command lines
	rootHooks bool              // PermissionsStartOnly=
	state     []string          // StateDirectory=
	capped    []*assignment     // timeouts that exceed the spec's limit
	expanded  int               // bytes that specifiers and variables have produced
}

func newConverter(name string, files []UnitFile, host UnitHost) (*converter, error) {
	all, err := readUnit(files)
	if err != nil {
		return nil, err
	}
	label := strings.Trim(notName.ReplaceAllString(strings.ToLower(strings.TrimSuffix(name, ".service")), "-"), "-")
	label = cmp.Or(strings.Trim(label[:min(len(label), 32)], "-"), "app")
	c := &converter{name: name, host: host, specifiers: specifiersOf(name), all: all, results: map[*assignment]*UnitDirective{},
		process: cluster.ProcessSpec{Name: label, Env: map[string]string{}}, variables: map[string]string{}}
	for _, a := range all {
		c.results[a] = &UnitDirective{File: a.file, Line: a.line, Section: a.section, Name: a.key}
	}
	c.dropOverridden()
	return c, nil
}

// ConvertUnit writes the service block for a systemd unit. files are the unit and then its drop-ins, in the order in which they apply.
func ConvertUnit(name string, files []UnitFile, host UnitHost) (*UnitConversion, error) {
	if prefix, template := strings.CutSuffix(name, "@.service"); template {
		return nil, fmt.Errorf("%s is a template. Specify an instance, such as %s@main", name, prefix)
	}
	c, err := newConverter(name, files, host)
	if err != nil {
		return nil, err
	}
	c.account()
	c.timeouts()
	c.limits()
	c.directories()
	c.environment()
	c.start()
	c.stop()
	c.hooks()
	if c.process.Start == nil {
		return nil, fmt.Errorf("%s does not start a program: it has no ExecStart in its [Service] section", name)
	}
	if !host.InheritLimits {
		c.keepPrivilegedLimits()
	}
	for _, a := range c.all {
		if c.results[a].Result == "" {
			result, why := classify(a)
			c.record(a, result, why)
		}
	}
	blocks := c.directBlocks()
	if why := c.unwritable(blocks); why != "" {
		blocks = ""
		c.record(c.service["ExecStart"][0], UnitNeedsSystemd, why)
	}
	out := &UnitConversion{}
	for _, a := range c.all {
		out.Directives = append(out.Directives, *c.results[a])
		out.NeedsSystemd = out.NeedsSystemd || c.results[a].Result == UnitNeedsSystemd
	}
	if blocks != "" {
		out.Direct = c.directText(blocks)
	}
	if out.Text = out.Direct; out.NeedsSystemd {
		out.Text = c.systemdText(blocks)
	}
	if len(out.Text) > MaxSource {
		return nil, fmt.Errorf("the conversion of %s exceeds %s, the size limit of a spec", name, FormatSize(MaxSource))
	}
	return out, nil
}

// FromUnit returns the Text of ConvertUnit. texts are the unit and its drop-ins, and file reads its environment files.
func FromUnit(name string, texts []string, file func(path string) ([]byte, error)) (string, error) {
	c, err := ConvertUnit(name, unitFiles(name, texts), UnitHost{ReadFile: file})
	if err != nil {
		return "", err
	}
	return c.Text, nil
}

// UnitProgram is the program that a unit starts, with its arguments. texts are the unit and its drop-ins.
func UnitProgram(name string, texts []string) []string {
	c, err := newConverter(name, unitFiles(name, texts), UnitHost{})
	if err != nil {
		return nil
	}
	all := c.commands("ExecStart")
	if len(all) == 0 {
		return nil
	}
	return all[len(all)-1].argv
}

func unitFiles(name string, texts []string) (out []UnitFile) {
	for _, t := range texts {
		out = append(out, UnitFile{name, t})
	}
	return out
}

// record notes a result for an assignment. The most severe result counts.
func (c *converter) record(a *assignment, result UnitResult, note string) {
	d := c.results[a]
	if slices.Index(unitResults, result) > slices.Index(unitResults, d.Result) {
		d.Result = result
	}
	const maxNotes = 4
	if note != "" && !contains(d.Notes, note) && (len(d.Notes) < maxNotes || result == UnitNeedsSystemd && len(d.Notes) < 2*maxNotes) {
		d.Notes = append(d.Notes, note)
	}
}

// last returns the assignment that decides a single-valued directive, or nil, and marks the directive as carried.
func (c *converter) last(key string) *assignment {
	all := c.service[key]
	if len(all) == 0 {
		return nil
	}
	for _, a := range all[:len(all)-1] {
		c.record(a, UnitHarmless, "")
	}
	c.record(all[len(all)-1], UnitCarried, "")
	return all[len(all)-1]
}

const invalidValue = "the value is invalid and is ignored"

// each passes the values of a directive to set, in order. A value that set rejects gets the given result.
func (c *converter) each(key string, rejected UnitResult, set func(string) bool) {
	for _, a := range c.service[key] {
		if c.record(a, UnitCarried, ""); !set(a.value) {
			c.record(a, rejected, invalidValue)
		}
	}
}

func (c *converter) flag(key string, to *bool) {
	c.each(key, UnitNeedsSystemd, func(s string) bool {
		v, ok := unitBool(s)
		if ok {
			*to = v
		}
		return ok
	})
}

// expand replaces the specifiers in a part of an assignment.
func (c *converter) expand(a *assignment, s string) string {
	s, err := c.specifiers.expand(s)
	if c.expanded += len(s); c.expanded > MaxUnitBytes {
		s, err = "", errExpansion
	}
	if err != nil {
		c.record(a, UnitNeedsSystemd, err.Error())
	}
	return s
}

// words returns the items of a list directive, and marks it as carried.
func (c *converter) words(a *assignment, cEscapes bool) (out []string) {
	c.record(a, UnitCarried, "")
	words, err := splitWords(a.value, cEscapes)
	if err != nil {
		c.record(a, UnitNeedsSystemd, err.Error())
	}
	if len(words) > maxUnitDirectives {
		c.record(a, UnitNeedsSystemd, errExpansion.Error())
		return nil
	}
	for _, w := range words {
		if w.badEscape {
			c.record(a, UnitNeedsSystemd, "the value contains an unknown escape sequence")
		}
		out = append(out, c.expand(a, w.text))
	}
	return out
}

func (c *converter) addHook(h cluster.HookSpec, from *assignment) {
	c.hookList, c.hookFrom = append(c.hookList, h), append(c.hookFrom, from.key)
}

// commandLines are the commands of the process and the hooks.
func (c *converter) commandLines() [][]string {
	all := [][]string{c.process.Start, c.process.Stop}
	for _, h := range c.hookList {
		all = append(all, h.Exec)
	}
	return all
}

// unwritable says why the blocks are not a valid spec with the intended strings, or returns "".
func (c *converter) unwritable(blocks string) string {
	p := &c.process
	all := slices.Concat(slices.Concat(c.commandLines()...), slices.Collect(maps.Values(p.Env)), []string{p.Dir, p.EnvFile})
	if slices.ContainsFunc(all, func(s string) bool { return !utf8.ValidString(s) || !norm.NFC.IsNormalString(s) }) {
		return "an argument or variable is not UTF-8 in normal form C, which a spec requires"
	}
	for _, argv := range c.commandLines() { // Parse does not see a program behind prlimit
		if program := cluster.Program(argv); len(program) > 0 && (!strings.HasPrefix(program[0], "/") || strings.HasSuffix(program[0], "/") || strings.ContainsAny(program[0], " \t\n")) {
			return fmt.Sprintf("the program %q is not an absolute path without spaces", short(program[0]))
		}
	}
	if _, wrong := Parse(c.name, []byte("service \"s\" {\nnodes = [\"a\"]\n"+blocks+"}\n")); len(wrong) > 0 {
		return "the converted service would not be valid: " + wrong[0].What
	}
	return ""
}

// directBlocks writes the hooks and the process that run the program without systemd.
func (c *converter) directBlocks() string {
	var b strings.Builder
	for i := range c.hookList {
		fmt.Fprintf(&b, "\n# %s=\n", c.hookFrom[i])
		writeBlock(&b, hookBlock(), &c.hookList[i])
	}
	b.WriteString("\n")
	writeBlock(&b, processBlock(), &c.process)
	return b.String()
}

// writeBlock writes the keys of v that are set.
func writeBlock(b *strings.Builder, block *Block, v any) {
	fmt.Fprintf(b, "%s %s {\n", block.Name, quote(block.label(v)))
	for i := range block.Keys {
		k := &block.Keys[i]
		if env, ok := k.field(v).(*map[string]string); ok && len(*env) > 0 {
			b.WriteString(k.Name + " = {\n")
			for _, name := range sortedKeys(*env) {
				fmt.Fprintf(b, "%s = %s\n", name, quote((*env)[name]))
			}
			b.WriteString("}\n")
		} else if !equalsDefault(&Key{}, k.field(v)) {
			fmt.Fprintf(b, "%s = %s\n", k.Name, literalOf(k, k.field(v)))
		}
	}
	b.WriteString("}\n")
}

// comment writes one comment line. Text from the unit can neither end the line nor control a terminal.
func comment(b *strings.Builder, format string, args ...any) {
	b.WriteString(strings.TrimRight("# "+strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, fmt.Sprintf(format, args...)), " ") + "\n")
}

// report lists the assignments that have a result. Those with the same notes share an entry.
func (c *converter) report(b *strings.Builder, title string, result UnitResult) {
	var notes []string
	lines := map[string][]*assignment{}
	for _, a := range c.all {
		if d := c.results[a]; d.Result == result {
			note := strings.Join(d.Notes, "; ")
			if lines[note] == nil {
				notes = append(notes, note)
			}
			lines[note] = append(lines[note], a)
		}
	}
	if notes != nil {
		comment(b, "")
		comment(b, "%s", title)
	}
	for _, note := range notes {
		for _, a := range lines[note] {
			value := []rune(a.value)
			if strings.HasPrefix(a.key, "SetCredential") || a.key == "Environment" {
				value = []rune("...") // it may hold a secret
			} else if len(value) > 100 {
				value = append(value[:100], []rune("...")...)
			}
			comment(b, "  %s", strings.TrimPrefix(a.key+"="+string(value), "="))
		}
		comment(b, "    -> %s.", note)
	}
}

// summary lists the names of the directives that have a result.
func (c *converter) summary(b *strings.Builder, title string, result UnitResult) {
	var names []string
	for _, a := range c.all {
		if c.results[a].Result == result && a.key != "" && !contains(names, a.key) {
			names = append(names, a.key)
		}
	}
	if names != nil {
		comment(b, "%s: %s", title, strings.Join(names, ", "))
	}
}

func (c *converter) findings(b *strings.Builder) {
	c.summary(b, "Converted", UnitCarried)
	c.summary(b, "Not needed", UnitHarmless)
	c.report(b, "LOST without systemd:", UnitNeedsSystemd)
	c.report(b, "Different without systemd:", UnitDiffers)
	comment(b, "")
	comment(b, "Without systemd, only the main process receives the stop signal.")
	comment(b, "prlimit keeps the unit's limits on real-time priority and locked memory. Without it, the program would inherit the daemon's higher limits.")
}

func (c *converter) header(b *strings.Builder) {
	comment(b, "Converted from %s. Disable the unit on each node, so that only hanode starts it: systemctl disable --now %s", c.name, strings.TrimSuffix(c.name, ".service"))
}

func (c *converter) serviceBlock(b *strings.Builder, blocks string) {
	fmt.Fprintf(b, "service %s {\nnodes = [\"a\", \"b\"] # your nodes\n\n", quote(c.process.Name))
	comment(b, `vip "10.0.0.50/24" {} # the virtual IP that clients connect to`)
	for _, dir := range c.state {
		comment(b, `volume "data" { path = %s } # replicates this directory; see hanode spec keys volume`, quote(dir))
	}
	b.WriteString(blocks + "}\n")
}

func (c *converter) directText(blocks string) string {
	var b strings.Builder
	c.header(&b)
	comment(&b, "To keep every setting of the unit, replace the hooks and the process with: process %s { systemd = %s }", quote(c.process.Name), quote(c.name))
	comment(&b, "")
	c.findings(&b)
	c.serviceBlock(&b, blocks)
	return string(Format([]byte(b.String())))
}

// systemdText has systemd run the unit. The direct form follows as a comment, for an administrator who accepts what it loses.
func (c *converter) systemdText(direct string) string {
	var b, process strings.Builder
	c.header(&b)
	comment(&b, "systemd runs this process, because a spec cannot express some settings of the unit. They are listed below.")
	for _, a := range slices.Compact(c.capped) {
		comment(&b, "%s=%s was reduced: %s.", a.key, a.value, strings.Join(c.results[a].Notes, "; "))
	}
	writeBlock(&process, processBlock(), &cluster.ProcessSpec{Name: c.process.Name, Systemd: c.name, StartTimeout: c.process.StartTimeout, StopTimeout: c.process.StopTimeout})
	c.serviceBlock(&b, "\n"+process.String())
	b.WriteString("\n")
	comment(&b, "The rest of this file applies only if you run the program without systemd.")
	comment(&b, "")
	c.findings(&b)
	if direct != "" {
		comment(&b, "")
		comment(&b, "If you accept that the program loses these settings and may gain privileges, replace the process above with:")
		for line := range strings.Lines(string(Format([]byte(direct)))) {
			comment(&b, "%s", line)
		}
	}
	return string(Format([]byte(b.String())))
}
