// Package corosync reads corosync.conf, and computes how long Corosync waits for an unreachable node. Errors never quote the file, which can
// contain the cluster's key.
package corosync

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// The defaults in corosync.conf(5) of version 3.1.
const (
	defaultToken       = 3000 * time.Millisecond
	defaultCoefficient = 650 * time.Millisecond
)

// Config is what the import uses of a corosync.conf. The zero value has Corosync's defaults.
type Config struct {
	File     string
	Sections map[string]int   // the line of each top-level section or setting
	Timers   map[string]Timer // token, token_coefficient and consensus, if they are set
	Nodes    int              // in the nodelist
	Names    []string         // of the nodes that have one
}

// Timer is a timeout in the section totem.
type Timer struct {
	Line  int
	Value time.Duration
}

var totem = lazyregexp.New(`(?m)^[ \t]*totem[\s:]*\{`)

// IsConfig reports whether a file has the section totem, which Corosync requires.
func IsConfig(text string) bool { return totem.MatchString(text) }

// Read parses a file. Each line is a comment, a setting, or the start or end of a section. The last value of a setting applies.
func Read(file, text string) (Config, error) {
	c := Config{File: file, Sections: map[string]int{}, Timers: map[string]Timer{}}
	var open []string
	number := 0
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSpace(line)
		key, value, isSetting := strings.Cut(line, ":")
		key = strings.TrimSpace(key)
		switch {
		case line == "" || line[0] == '#':
		case len(line) > 1 && strings.IndexByte(line, '{') == len(line)-1:
			name := strings.TrimRight(line, " \t:{")
			if open = append(open, name); len(open) == 1 {
				c.Sections[name] = cmp.Or(c.Sections[name], number)
			} else if len(open) == 2 && open[0] == "nodelist" && name == "node" {
				c.Nodes++
			}
		case line == "}" && len(open) > 0:
			open = open[:len(open)-1]
		case len(open) == 0 && isSetting && key == "compatibility": // the only setting outside a section, from Corosync 1
			c.Sections[key] = number
		case len(open) == 1 && open[0] == "compatibility" && !strings.ContainsAny(line, "{}"): // Corosync 1 and 2 skip a word without a value
		case !isSetting || strings.Contains(line, "{") || len(open) == 0:
			return Config{}, fmt.Errorf(`line %d: expected "NAME {", or inside a section "KEY: VALUE" or "}", alone on its line`, number)
		case len(open) == 2 && open[0] == "nodelist" && open[1] == "node" && key == "name":
			c.Names = append(c.Names, strings.TrimSpace(value))
		case len(open) == 1 && open[0] == "totem" && (key == "token" || key == "token_coefficient" || key == "consensus"):
			ms, err := strconv.ParseUint(strings.TrimSpace(value), 10, 32)
			if err != nil {
				return Config{}, fmt.Errorf("line %d: %s must be a whole number of milliseconds, with no unit or comment after it", number, key)
			}
			c.Timers[key] = Timer{number, time.Duration(ms) * time.Millisecond}
		}
	}
	if len(open) > 0 {
		return Config{}, fmt.Errorf("line %d: this section is not closed", c.Sections[open[0]])
	}
	if c.Sections["totem"] == 0 {
		return Config{}, errors.New("it has no totem section")
	}
	return c, nil
}

// maxNodes is far more than Corosync supports. It keeps the timeouts from overflowing.
const maxNodes = 400

// Timeouts returns the token and consensus timeouts in effect. A node leaves the membership when both have passed, one after the other. The
// number of nodes is used if the file has no nodelist.
func (c Config) Timeouts(nodes int) (token, consensus time.Duration) {
	coefficient := defaultCoefficient
	if t, ok := c.Timers["token_coefficient"]; ok {
		coefficient = t.Value
	}
	nodes = min(max(cmp.Or(c.Nodes, nodes), 2), maxNodes)
	token = cmp.Or(c.Timers["token"].Value, defaultToken) + time.Duration(nodes-2)*coefficient
	return token, cmp.Or(c.Timers["consensus"].Value, token+token/5)
}
