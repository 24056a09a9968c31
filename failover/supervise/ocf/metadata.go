package ocf

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/drain"
	"github.com/hanode/hanode/internal/base/human"
)

const (
	metadataTimeout = 5 * time.Second
	maxMetadata     = 1 << 20 // bytes
)

// Metadata is an agent's description of itself. Its strings contain no control characters other than line feeds in the descriptions.
type Metadata struct {
	Summary, Description string
	Parameters           []Parameter
	Actions              []Action
}

// Parameter describes one parameter of an agent.
type Parameter struct {
	Name, Summary        string
	Type                 string // string, integer, boolean or select
	Default              string
	Options              []string // of a select
	Required, Deprecated bool
}

// Action is an action that an agent supports, with the times that it advises. 0: no advice.
type Action struct {
	Name, Role        string
	Timeout, Interval time.Duration
	Depth             int
}

// Action returns the advice for an action of a resource without roles. Of several monitors, it prefers the one with the given depth.
func (m *Metadata) Action(name string, depth int) (found Action, ok bool) {
	for _, a := range m.Actions {
		if a.Name == name && a.Role == "" && a.Depth == depth {
			return a, true
		}
		if a.Name == name && !ok {
			found, ok = a, true
		}
	}
	return found, ok
}

// DefaultInterval is the interval of a monitor for which neither the spec nor the metadata gives one.
const DefaultInterval = 10 * time.Second

// MonitorTimes returns the interval and timeout of a process's monitor. m may be nil. Advice outside the range of the spec keys is clamped.
func (m *Metadata) MonitorTimes(p *cluster.ProcessSpec) (every, timeout time.Duration) {
	var a Action
	if m != nil {
		a, _ = m.Action(Monitor, 0)
	}
	return cmp.Or(p.MonitorEvery, min(max(cmp.Or(a.Interval, DefaultInterval), time.Second), 24*time.Hour)),
		cmp.Or(p.MonitorTimeout, min(max(cmp.Or(a.Timeout, DefaultTimeout), time.Second), time.Hour))
}

// described caches valid metadata by the path of the agent, until its file changes.
var described sync.Map

type description struct {
	file os.FileInfo
	meta *Metadata
}

// Describe runs the meta-data action of an agent and parses its output. The error names the agent. Callers must not modify the result.
// parent is Call.Parent.
func Describe(ctx context.Context, agent string, parent *cgroup.Group) (*Metadata, error) {
	path, err := Find(agent)
	if err != nil {
		return nil, err
	}
	file, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if v, ok := described.Load(path); ok {
		if d := v.(description); os.SameFile(d.file, file) && d.file.ModTime().Equal(file.ModTime()) && d.file.Size() == file.Size() {
			return d.meta, nil
		}
	}
	text, err := runMetadata(ctx, agent, parent)
	if err != nil {
		return nil, err
	}
	m, err := ParseMetadata(text)
	if err != nil {
		return nil, fmt.Errorf("%s has invalid metadata: %w", agent, err)
	}
	described.Store(path, description{file, m})
	return m, nil
}

func runMetadata(ctx context.Context, agent string, parent *cgroup.Group) ([]byte, error) {
	out, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer out.Close()
	defer w.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	read := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(io.LimitReader(drain.Reader(out), maxMetadata+1))
		if len(text) > maxMetadata {
			cancel()
		}
		read <- text
	}()
	res := Resource{Agent: agent}.Run(ctx, Call{Action: MetaData, Timeout: metadataTimeout, Parent: parent, stdout: w})
	out.SetReadDeadline(time.Now())
	text := <-read
	if len(text) > maxMetadata {
		return nil, fmt.Errorf("%s printed more than %s of metadata", agent, human.Bytes(maxMetadata))
	}
	return text, res.Err()
}

type xmlText struct {
	Lang string `xml:"lang,attr"`
	Text string `xml:",chardata"`
}

type xmlAgent struct {
	XMLName    xml.Name  `xml:"resource-agent"`
	Short      []xmlText `xml:"shortdesc"`
	Long       []xmlText `xml:"longdesc"`
	Parameters []struct {
		Name       string    `xml:"name,attr"`
		Required   string    `xml:"required,attr"`
		Old        string    `xml:"deprecated,attr"`
		Deprecated *struct{} `xml:"deprecated"`
		Short      []xmlText `xml:"shortdesc"`
		Content    struct {
			Type    string `xml:"type,attr"`
			Default string `xml:"default,attr"`
			Options []struct {
				Value string `xml:"value,attr"`
			} `xml:"option"`
		} `xml:"content"`
	} `xml:"parameters>parameter"`
	Actions []struct {
		Name     string `xml:"name,attr"`
		Role     string `xml:"role,attr"`
		Timeout  string `xml:"timeout,attr"`
		Interval string `xml:"interval,attr"`
		Depth    string `xml:"depth,attr"`
	} `xml:"actions>action"`
}

// ParseMetadata reads the output of a meta-data action. Advice that it cannot read counts as absent.
func ParseMetadata(text []byte) (*Metadata, error) {
	var x xmlAgent
	d := xml.NewDecoder(bytes.NewReader(bytes.ToValidUTF8(text, []byte("?"))))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // names are ASCII in every encoding that agents use
	if err := d.Decode(&x); errors.Is(err, io.EOF) {
		return nil, errors.New("the output contains no XML")
	} else if err != nil {
		return nil, errors.New(oneLine(err.Error()))
	}
	m := &Metadata{Summary: oneLine(english(x.Short)), Description: printable(strings.TrimSpace(english(x.Long)))}
	for _, p := range x.Parameters {
		if p.Name == "" {
			return nil, errors.New("a parameter has no name")
		}
		one := Parameter{Name: oneLine(p.Name), Summary: oneLine(english(p.Short)), Type: cmp.Or(oneLine(p.Content.Type), "string"), Default: oneLine(p.Content.Default),
			Required: cluster.AgentTrue(p.Required), Deprecated: p.Deprecated != nil || cluster.AgentTrue(p.Old)}
		for _, o := range p.Content.Options {
			one.Options = append(one.Options, oneLine(o.Value))
		}
		m.Parameters = append(m.Parameters, one)
	}
	for _, a := range x.Actions {
		depth, _ := strconv.Atoi(a.Depth)
		m.Actions = append(m.Actions, Action{Name: oneLine(a.Name), Role: oneLine(a.Role), Timeout: parseTime(a.Timeout), Interval: parseTime(a.Interval), Depth: depth})
	}
	if len(m.Actions) == 0 {
		return nil, errors.New("it lists no actions")
	}
	return m, nil
}

func english(texts []xmlText) string {
	if len(texts) == 0 {
		return ""
	}
	return texts[max(0, slices.IndexFunc(texts, func(t xmlText) bool { return t.Lang == "en" }))].Text
}

func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s)
}

func oneLine(s string) string {
	s = strings.Join(strings.Fields(printable(s)), " ")
	return strings.ToValidUTF8(s[:min(len(s), maxReason)], "")
}

var timeUnits = map[string]time.Duration{"": time.Second, "s": time.Second, "sec": time.Second, "ms": time.Millisecond, "msec": time.Millisecond,
	"m": time.Minute, "min": time.Minute, "h": time.Hour, "hr": time.Hour, "d": 24 * time.Hour}

// parseTime reads a time such as 20, 20s or 2min. It returns 0 for anything else.
func parseTime(s string) time.Duration {
	number := strings.TrimRightFunc(strings.TrimSpace(s), unicode.IsLetter)
	n, err := strconv.ParseUint(strings.TrimSpace(number), 10, 32)
	unit := timeUnits[strings.TrimSpace(s)[len(number):]]
	if err != nil || unit == 0 || time.Duration(n) > 365*24*time.Hour/unit {
		return 0
	}
	return time.Duration(n) * unit
}
