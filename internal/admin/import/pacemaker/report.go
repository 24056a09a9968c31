package pacemaker

import (
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// report records the outcome for each element.
type report struct {
	file     string
	told     []convert.Told
	findings []convert.Finding
	handled  map[*element]bool
	covered  map[*element]bool // its report includes all attributes and descendants that have none of their own
	said     map[convert.Told]bool
	found    map[convert.Finding]bool
}

func newReport(file string) report {
	return report{file: file, handled: map[*element]bool{}, covered: map[*element]bool{}, said: map[convert.Told]bool{}, found: map[convert.Finding]bool{}}
}

func (r *report) at(e *element) keepalived.Place { return keepalived.Place{File: r.file, Line: e.Line} }

func (r *report) add(at keepalived.Place, kind convert.Kind, what, how string) {
	if t := (convert.Told{At: at, Kind: kind, What: convert.Printable(what), How: oneLine(how)}); !r.said[t] {
		r.said[t], r.told = true, append(r.told, t)
	}
}

// tell reports an element and the attributes that have been read. It does nothing if e is nil.
func (r *report) tell(e *element, kind convert.Kind, how string) {
	if e != nil {
		r.handled[e] = true
		r.add(r.at(e), kind, describe(e), how)
	}
}

// tellAll reports an element with everything in it.
func (r *report) tellAll(e *element, kind convert.Kind, how string) {
	r.tell(e, kind, how)
	r.covered[e] = true
}

// Severities of a finding.
const broken, risky = false, true

func (r *report) find(at keepalived.Place, warning bool, what, do string) {
	if f := (convert.Finding{At: at, Warning: warning, What: oneLine(what), Do: oneLine(do)}); !r.found[f] {
		r.found[f], r.findings = true, append(r.findings, f)
	}
}

var notPrintable = lazyregexp.New(`[\pC\p{Zl}\p{Zp}]`)

func oneLine(s string) string {
	if s = notPrintable.ReplaceAllString(s, " "); len(s) > 600 {
		s = strings.ToValidUTF8(s[:600], "") + "..."
	}
	return s
}

// describe names an element in the report. Parameters and alert recipients can be secret under any name, so their values are never shown.
func describe(e *element) string {
	name := e.Get("name")
	switch e.Name {
	case "nvpair":
		if name == "" {
			break
		}
		if e.Parent.Name == "instance_attributes" || isSecret(name, e.Get("value")) {
			return name
		}
		return name + "=" + e.Get("value")
	case "node":
		return "node " + e.Get("uname")
	}
	return strings.TrimSpace(e.Name + " " + e.Get("id"))
}

var (
	secretName  = lazyregexp.New(`(?i)(^|[_-])(pass|pw|pwd|psk|key|kg|credentials?)$`)
	secretValue = lazyregexp.New(`(?i)://[^/@\s]*:[^/\s]*@|(passw(or)?d|secret|token|pwd)\s*[= ]\s*\S|(^|\s)(sshpass\s|\S*\bpass=|(?-i:-P)\s*[^\s\d]|-p\s*[^\s\d/])`)
)

// isSecret reports whether a parameter is a password, or has one inside a URL or a command line.
func isSecret(name, value string) bool {
	return cluster.IsFenceSecret(name) || secretName.MatchString(name) || secretValue.MatchString(value)
}

// containers have no meaning apart from their children. The value lists the parents in which each is valid.
var containers = map[string]string{
	"configuration": "cib", "crm_config": "configuration", "nodes": "configuration", "resources": "configuration", "constraints": "configuration",
	"rsc_defaults": "configuration", "op_defaults": "configuration", "fencing-topology": "configuration", "tags": "configuration",
	"alerts": "configuration", "acls": "configuration", "cluster_property_set": "crm_config", "operations": "primitive template",
	"meta_attributes": "primitive template group clone master op rsc_defaults op_defaults", "instance_attributes": "primitive template group clone master op node",
	"utilization": "primitive template node",
}

// reportRest reports every element that the conversion has not handled, and every attribute that it has not read.
func (c *converter) reportRest(root *element) {
	root.Walk(func(e *element) bool {
		switch {
		case c.handled[e]:
		case e.Name == "cib" && e == root:
			c.tell(e, convert.NotNeeded, "its attributes describe the version and the last update of the CIB")
			return true
		case e == root, oneOf(e.Parent.Name, containers[e.Name]):
		case e.Name == "nvpair":
			c.reportOption(e)
		default:
			f, known := otherElements[e.Name]
			if !known {
				f = fate{convert.Missing, "the import does not recognize this element here"}
			}
			c.tellAll(e, f.kind, f.how)
		}
		if c.covered[e] {
			return false
		}
		for _, a := range e.Attrs {
			if !a.Read && oneOf(a.Name+"="+a.Value, "require-all=true symmetrical=true sequential=true ordering=group resource-discovery=always start-delay=0 start-delay=0s") {
				c.add(c.at(e), convert.NotNeeded, "attribute "+a.Name+" of "+describe(e), "it selects the default")
			} else if !a.Read && a.Name != "id" && a.Name != "description" {
				c.add(c.at(e), convert.Missing, "attribute "+a.Name+" of "+describe(e), "hanode has no equivalent of this attribute")
			} else if a.Name == "description" && a.Value != "" {
				c.add(c.at(e), convert.NotNeeded, "description of "+describe(e), "a description has no effect")
			}
		}
		if e.HasText {
			c.add(c.at(e), convert.Missing, "text in "+describe(e), "a CIB has no text between its elements")
		}
		return true
	})
}

// reportOption reports a name and value that no part of the spec has used.
func (c *converter) reportOption(e *element) {
	name, owner := e.Get("name"), e.Parent.Parent
	e.Get("value")
	var f fate
	switch set := e.Parent.Name; {
	case set == "cluster_property_set":
		f = c.propertyFate(name, e.Get("value"))
	case set == "utilization" && !oneOf(c.properties.value("placement-strategy"), "utilization balanced minimal"):
		f = fate{convert.NotNeeded, "Pacemaker ignores utilization with the default placement-strategy"}
	case set == "utilization":
		f = fate{convert.Missing, "set capacity in the node blocks and load in the services. hanode has only one kind of utilization"}
	case owner == nil:
	case owner.Name == "node":
		f = nodeAttributeFate(name, e.Get("value"))
	case set == "instance_attributes" && oneOf(name, metaAsParameters):
		f = notNeeded(unused)
	case set == "instance_attributes" && oneOf(owner.Name, "template group clone master"):
		f = fate{convert.NotNeeded, "no converted resource inherits this parameter"}
	case owner.Name == "op" && oneOf(name, "depth OCF_CHECK_LEVEL") && e.Get("value") == "0":
		f = notNeeded("it selects the default")
	case set == "meta_attributes" && oneOf(owner.Name, "op op_defaults"):
		f = operationOptions[name]
	case set == "meta_attributes":
		if f = metaAttributes[name]; f.kind == "" && oneOf(strings.ReplaceAll(name, "_", "-"), strings.Join(keys(metaAttributes), " ")) {
			c.find(c.at(e), risky, "current versions of Pacemaker ignore the meta attribute "+name, "write it with hyphens instead of underscores")
		}
	}
	if f.kind == "" {
		f = fate{convert.Missing, "hanode has no equivalent of this setting"}
	}
	c.tell(e, f.kind, f.how)
}
