package lab

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/hanode/hanode/cluster/spec"
)

// withoutSystemd has the daemon run the programs of units itself, because the lab's hosts have no
// systemd. A unit that cannot be read stays in the text. notes tell the user what was changed.
func (c Trial) withoutSystemd() (text []byte, notes []string) {
	s, wrong := spec.Parse("spec", c.Text)
	f, diags := parseForChange(c.Text)
	if len(wrong) > 0 || diags.HasErrors() || c.FromUnit == nil {
		return c.Text, nil // the caller parses it, and says what is wrong
	}
	for _, sv := range s.Services {
		service := f.Body().FirstMatchingBlock("service", []string{sv.Name})
		if service == nil {
			continue
		}
		body := service.Body()
		for i, p := range sv.Processes {
			if p.Systemd == "" {
				continue
			}
			if err := c.inlineUnit(body, p.Name, p.Systemd, i); err != nil {
				notes = append(notes, fmt.Sprintf("%s: %v", sv.Name, err))
				continue
			}
			notes = append(notes, fmt.Sprintf("%s: in this trial, %s runs without systemd and its sandboxing (see hanode spec from-unit); a program that forks into the background is treated as having exited", sv.Name, p.Systemd))
		}
		for _, check := range sv.Checks {
			if b := body.FirstMatchingBlock("check", []string{check.Name}); b != nil && check.Kind == "systemd" {
				body.RemoveBlock(b)
				body.RemoveAttribute("healthy") // it may name the check
				notes = append(notes, fmt.Sprintf("%s: skipping check %s because it needs systemd", sv.Name, check.Name))
			}
		}
	}
	if _, wrong := spec.Parse("spec", f.Bytes()); len(wrong) > 0 {
		return c.Text, []string{"the units cannot run without systemd: " + wrong[0].What}
	}
	return f.Bytes(), notes
}

// inlineUnit gives the n-th process of a service the keys of its unit, and the service the hooks.
// Keys that the process has already stay.
func (c Trial) inlineUnit(service *hclwrite.Body, process, unit string, n int) error {
	text, err := c.FromUnit(unit)
	if err != nil {
		return err
	}
	f, diags := hclwrite.ParseConfig([]byte(text), unit, hcl.InitialPos)
	to := service.FirstMatchingBlock("process", []string{process})
	if diags.HasErrors() || len(f.Body().Blocks()) != 1 || to == nil {
		return fmt.Errorf("%s cannot be converted to a process block", unit)
	}
	to.Body().RemoveAttribute("systemd")
	for i, b := range f.Body().Blocks()[0].Body().Blocks() {
		if b.Type() == "hook" {
			b.SetLabels([]string{fmt.Sprintf("unit-%d-%d", n+1, i+1)})
			if b.Body().GetAttribute("process") != nil {
				b.Body().SetAttributeValue("process", cty.StringVal(process))
			}
			service.AppendBlock(b)
			continue
		}
		keys := b.Body().Attributes()
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			if to.Body().GetAttribute(key) == nil {
				to.Body().SetAttributeRaw(key, keys[key].Expr().BuildTokens(nil))
			}
		}
	}
	return nil
}
