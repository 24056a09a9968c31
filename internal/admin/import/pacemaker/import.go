// Package pacemaker converts a CIB and the configuration of Corosync and DRBD to a spec, and reports problems in the existing setup.
//
// Every element and attribute is either converted or reported. The converter marks what it has handled, and a final pass reports the rest, so
// an unknown setting cannot be lost. A service that would run without something that it needs is written as a comment. Passwords reach
// neither the spec nor the report. The package opens no files.
package pacemaker

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/corosync"
	"github.com/hanode/hanode/internal/admin/import/drbd"
	"github.com/hanode/hanode/internal/admin/import/exports"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// MaxResources is the number of primitives in one import.
const MaxResources = 2000

// Input is an existing setup.
type Input struct {
	File     string
	CIB      *cib.Element
	DRBD     []*drbd.Statement // the top level of all files, with includes replaced by their content
	Corosync corosync.Config
	Exports  []exports.Entry
	Names    map[string]string // member names by Pacemaker node name, where they differ from the default

	// MaySwitchOn returns nil if the metadata of a fence agent permits action = "reboot". Without it, no agent does.
	MaySwitchOn func(agent string) error
}

// Result is the outcome of an import.
type Result struct {
	convert.Result
	Nodes    []string
	Findings []convert.Finding
	Steps    []Step
	Later    []Step // the steps of the services that are comments
}

// Step is manual work that precedes or follows "hanode apply".
type Step struct {
	What     string   `json:"what"`
	Commands []string `json:"commands"`
}

type element = cib.Element

type node struct {
	uname, name string
	attributes  options
}

type converter struct {
	report
	askAgent      func(agent string) error // Input.MaySwitchOn
	config        *element
	ids           map[string]*element
	nodes         []*node
	properties    options
	defaults      options // rsc_defaults
	opDefaults    options
	resources     map[string]*resource // including groups and clones
	primitives    []*resource
	relations     []*relation
	services      []*service
	drbd          drbdConfig
	fenceBlocks   []string
	fenced        map[*node]bool
	serverOmitted map[kind]bool    // the agents whose cloned server is redundant
	nfsRoots      []*resource      // the cloned exports with fsid=0
	volumeBelow   map[string]claim // a volume at or below each directory
	exportTable   []*tableExport
	nfsCount      int // the services with NFS-Ganesha
	targetCount   int // the services with tgtd
	steps, later  []Step
	work          int // see spend
}

// Import converts a setup.
func Import(in Input) (*Result, error) {
	c := &converter{report: newReport(in.File), askAgent: in.MaySwitchOn, config: cmp.Or(in.CIB.Child("configuration"), in.CIB), ids: map[string]*element{},
		resources: map[string]*resource{}, fenced: map[*node]bool{}, serverOmitted: map[kind]bool{}, volumeBelow: map[string]claim{}}
	c.config.Walk(func(e *element) bool {
		if id := e.Get("id"); id != "" && c.ids[id] == nil && !slices.Contains([]string{"resource_ref", "obj_ref", "role", "node"}, e.Name) {
			c.ids[id] = e
		}
		return true
	})
	if err := c.readNodes(in.Names, in.Corosync, in.DRBD); err != nil {
		return nil, err
	}
	c.properties = c.options("cluster_property_set", c.config.Child("crm_config"))
	c.defaults = c.options("meta_attributes", c.config.Child("rsc_defaults"))
	c.opDefaults = c.options("meta_attributes", c.config.Child("op_defaults"))
	c.readDRBD(in.DRBD)
	c.readExportTable(in.Exports)
	c.readResources(c.config.Child("resources"), nil)
	if len(c.primitives) > MaxResources {
		return nil, fmt.Errorf("it has more than %d resources, which is the limit of one import", MaxResources)
	}
	c.refuseReferences()
	c.omitHelpers()
	c.readConstraints()
	if c.work > maxWork {
		return nil, errTooComplex
	}
	c.confineClones()
	c.formServices()
	c.fenceDevices()
	for _, s := range c.services {
		c.omitDisabled(s)
		c.storage(s)
		c.chooseServers(s)
		s.attachRoutes()
	}
	c.relate()
	c.locations()
	size := 0
	for _, s := range c.services {
		c.convert(s)
		if size += s.body.Len(); size > spec.MaxSource {
			return nil, errTooLarge
		}
	}
	c.diagnose()
	if c.work > maxWork {
		return nil, errTooComplex
	}
	text, err := c.writeSpec(c.timing(in.Corosync))
	if err != nil {
		return nil, err
	}
	c.migrationSteps()
	c.reportRest(in.CIB)
	c.reportDRBD(in.DRBD)
	c.reportExportTable()
	r := &Result{Result: convert.Result{Spec: text, Told: convert.InOrder(c.told)}, Nodes: names(c.nodes), Findings: c.findings, Steps: c.steps, Later: c.later}
	slices.SortStableFunc(r.Findings, func(a, b convert.Finding) int {
		return cmp.Or(cmp.Compare(a.At.File, b.At.File), cmp.Compare(a.At.Line, b.At.Line))
	})
	return r, nil
}

// maxWork bounds what references can multiply a small file into.
const maxWork = 2_000_000

var errTooComplex = errors.New("its templates, references and constraint sets expand to more than one import can handle")

// spend counts n units of work, and reports whether the import can continue.
func (c *converter) spend(n int) bool {
	c.work += n
	return c.work <= maxWork
}

// ErrNoNodes means that only Input.Names or a complete CIB can supply the nodes.
var ErrNoNodes = errors.New("it lists no cluster nodes")

// drbdHosts returns the hosts in DRBD's files as a substitute for the list of nodes. It fails if a constraint has another name for a node,
// because that constraint would lose its effect.
func (c *converter) drbdHosts(all []*drbd.Statement) (hosts []string, err error) {
	known := map[string]bool{}
	for _, on := range (&drbd.Statement{Block: all}).Find("resource", "on") {
		for _, host := range on.Words[1:] {
			if key := strings.ToLower(host); !known[key] && len(hosts) < cluster.MaxMembers { // readNodes refuses that many
				known[key], hosts = true, append(hosts, host)
			}
		}
	}
	c.config.Walk(func(e *element) bool {
		var name string
		if e.Name == "rsc_location" {
			name = e.Get("node")
		} else if e.Name == "expression" && e.Get("attribute") == "#uname" {
			name = e.Get("value")
		}
		if name != "" && len(hosts) > 0 && !known[strings.ToLower(name)] {
			err = fmt.Errorf("%w, and it refers to the node %s, which is not a host in DRBD's files", ErrNoNodes, convert.Printable(name))
		}
		return err == nil
	})
	return hosts, err
}

func (c *converter) readNodes(given map[string]string, conf corosync.Config, files []*drbd.Statement) (err error) {
	listed := c.config.Child("nodes").All("node")
	isRemote := func(e *element) bool { return oneOf(e.Get("type"), "remote ping") }
	if !slices.ContainsFunc(listed, func(e *element) bool { return !isRemote(e) }) { // the commands that set up a cluster do not name its nodes
		hosts := keys(given)
		if len(hosts) == 0 && len(conf.Names) == conf.Nodes {
			hosts = conf.Names
		}
		if len(hosts) == 0 {
			if hosts, err = c.drbdHosts(files); err != nil {
				return err
			}
			c.add(keepalived.Place{File: c.file, Line: 1}, convert.Otherwise, "cluster nodes", "the configuration lists none, so the import assumes that the hosts in DRBD's files are the nodes ("+
				strings.Join(hosts, ", ")+"). If the cluster has other nodes, name all of them with --nodes a=HOST,b=HOST")
		}
		for _, uname := range hosts {
			listed = append(listed, &element{Name: "node", Line: 1, Attrs: []cib.Attr{{Name: "uname", Value: uname}}})
		}
	}
	var unames []string
	for _, e := range listed {
		unames = append(unames, e.Get("uname"))
	}
	for _, e := range listed {
		uname := e.Get("uname")
		if isRemote(e) {
			c.tellAll(e, convert.Missing, "hanode has no equivalent of Pacemaker Remote or quorum-only nodes. Join the machine as a node or witness")
			continue
		}
		if uname == "" || c.node(uname) != nil {
			c.tellAll(e, convert.Missing, "the node has no name, or the name of another node")
			continue
		}
		if len(c.nodes) == cluster.MaxMembers-1 {
			return fmt.Errorf("it has more than %d nodes, which is the limit of a cluster with a witness", cluster.MaxMembers-1)
		}
		name := memberName(uname, unames)
		n := &node{uname: uname, name: cmp.Or(given[uname], given[name], name), attributes: c.options("instance_attributes", e)}
		if i := slices.Index(names(c.nodes), n.name); i >= 0 {
			return fmt.Errorf("the nodes %s and %s would both be named %s. Name them with --nodes a=HOST,b=HOST",
				convert.Printable(c.nodes[i].uname), convert.Printable(uname), convert.Printable(n.name))
		}
		c.nodes = append(c.nodes, n)
		c.tell(e, convert.Carried, "node "+convert.Quote(n.name))
	}
	if len(c.nodes) == 0 {
		return ErrNoNodes
	}
	for uname := range given {
		if !slices.ContainsFunc(c.nodes, func(n *node) bool { return n.uname == uname || memberName(n.uname, unames) == uname }) {
			return fmt.Errorf("it has no node named %s. Its nodes are %s", convert.Printable(uname), unamesOf(c.nodes))
		}
	}
	return nil
}

var notInMemberName = lazyregexp.New(`[^a-z0-9-]+`)

// memberName returns the short host name, or the full name if another node has the same short one. A name that is too long loses its
// beginning, because the numbers of nodes are at the end.
func memberName(uname string, all []string) string {
	const longest = 32
	short := func(s string) string { return strings.ToLower(strings.Split(s, ".")[0]) }
	name := short(uname)
	if _, err := netip.ParseAddr(uname); err == nil || slices.ContainsFunc(all, func(other string) bool {
		return !strings.EqualFold(other, uname) && short(other) == name
	}) {
		name = strings.ToLower(uname)
	}
	name = strings.Trim(notInMemberName.ReplaceAllString(name, "-"), "-")
	return cmp.Or(strings.Trim(name[max(len(name)-longest, 0):], "-"), "node")
}

// node finds a node as Pacemaker does, without regard to case.
func (c *converter) node(uname string) *node {
	for _, n := range c.nodes {
		if strings.EqualFold(n.uname, uname) {
			return n
		}
	}
	return nil
}

// unamesOf lists the names that nodes have in Pacemaker.
func unamesOf(nodes []*node) string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.uname)
	}
	return oneLine(strings.Join(list, ", "))
}

func names(nodes []*node) (out []string) {
	for _, n := range nodes {
		out = append(out, n.name)
	}
	return out
}
