package pacemaker

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/convert"
)

var errTooLarge = fmt.Errorf("its spec would be larger than %s, which is the limit. Import a part of the resources", spec.FormatSize(spec.MaxSource))

// writeSpec assembles the spec. A service that the parser rejects, or that needs a service that is a comment, becomes a comment itself.
func (c *converter) writeSpec(clusterBlock string) (string, error) {
	head := strings.Join(append([]string{clusterBlock}, c.fenceBlocks...), "\n")
	for {
		c.blockDependents()
		var live strings.Builder
		live.WriteString(head)
		owners := make([]*service, strings.Count(head, "\n")+1) // by line number
		count := 0
		for _, s := range c.services {
			if count == cluster.MaxServices && s.blocked == "" {
				s.block(s.origin.element, fmt.Sprintf("a cluster can have at most %d services. Group resources that run together, or use a second cluster", cluster.MaxServices))
			}
			if s.inSpec() {
				part := s.text()
				live.WriteString(part)
				owners, count = append(owners, slices.Repeat([]*service{s}, strings.Count(part, "\n"))...), count+1
			}
		}
		_, problems := spec.Parse("", []byte(live.String()))
		if len(problems) == 0 {
			break
		}
		progress := false
		for _, p := range problems {
			if p.Line < len(owners) && owners[p.Line] != nil && owners[p.Line].blocked == "" {
				owners[p.Line].block(owners[p.Line].origin.element, "the spec does not accept it: "+p.What+" ("+p.Remedy+")")
				progress = true
			}
		}
		if !progress {
			return "", errors.New("it does not fit into one spec: " + oneLine(problems[0].What))
		}
	}
	c.blockDependents()
	parts := []string{head}
	for _, s := range c.services {
		parts = append(parts, s.text())
		for _, cause := range s.causes {
			c.add(c.at(cause.at), convert.Missing, "service "+convert.Quote(s.name), "it is written as a comment, because "+cause.why)
		}
	}
	text := spec.Format([]byte(strings.Join(parts, "")))
	if len(text) > spec.MaxSource {
		return "", errTooLarge
	}
	return string(text), nil
}

// blockDependents turns every service into a comment that needs one that is.
func (c *converter) blockDependents() {
	var queue []*service
	for _, s := range c.services {
		if s.blocked != "" {
			queue = append(queue, s)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, d := range queue[0].dependents {
			if d.service.blocked == "" {
				d.service.block(d.constraint, "it depends on "+queue[0].name+", which is written as a comment")
				queue = append(queue, d.service)
			}
		}
	}
}

func (s *service) text() string {
	keys := s.keys.String()
	for i, list := range [][]*service{s.requires, s.apart, s.after} {
		var names []string
		for _, other := range list {
			if other.inSpec() || s.blocked != "" {
				names = append(names, other.name)
			}
		}
		if len(names) > 0 {
			keys += []string{"requires", "apart", "after"}[i] + " = " + convert.QuoteList(names) + "\n"
		}
	}
	text := fmt.Sprintf("service %q {\n%s%s}\n", s.name, keys, s.body.String())
	if s.inSpec() {
		return "\n" + text
	} else if s.blocked == "" {
		return ""
	}
	out := []string{"", "# Not converted, because " + oneLine(s.blocked) + "."}
	for line := range strings.Lines(string(spec.Format([]byte(text)))) {
		out = append(out, strings.TrimSpace("# "+line))
	}
	return strings.Join(out, "\n") + "\n"
}
