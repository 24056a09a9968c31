package pacemaker

import (
	"cmp"
	"crypto/md5"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// tgtScript starts tgtd as the example iscsi does. Its arguments are a control port, which separates the services on one node, and the calls of
// tgtadm. A call that ends with --password gets the content of the file that follows it.
const tgtScript = `port=$1; shift; tgtd --foreground --control-port $port --iscsi portal=127.0.0.1:0 & ` +
	`until tgtadm -C $port --mode system --op show >/dev/null 2>&1; do kill -0 $!; sleep 0.02; done; ` +
	`for step; do case $step in *' --password '*) secret=$(cat ${step##* }); tgtadm -C $port ${step% *} "$secret";; *) tgtadm -C $port $step;; esac; done; wait $!`

// noWriteCache is a caching mode page with which tgtd calls fdatasync before it acknowledges a write.
const noWriteCache = "mode_page=8:0:18:0x10:0:0xff:0xff:0:0:0xff:0xff:0xff:0xff:0x80:0x14:0:0:0:0:0:0"

// tgtWord matches what tgtadm receives unchanged as one argument or as one of its --params.
var tgtWord = lazyregexp.New(`^[A-Za-z0-9_/.:@+\[][A-Za-z0-9_/.:@+\[\]-]*$`)

var notHexadecimal = lazyregexp.New(`[^0-9a-f]`)

var iscsiParameters = byName(map[string]fate{
	"implementation tid lio_iblock liot_bstype tgt_bstype tgt_bsoflags tgt_bsopts": notNeeded("tgtd serves a file, and writes it to disk before it acknowledges a write"),
	"additional_parameters": missing("add the settings to the calls of tgtadm in the process tgtd"),
})

// diskIdentity returns the SCSI ID and the serial number of a LUN. The agent derives their defaults from the resource's ID.
func (r *resource) diskIdentity() (id, serial string) {
	return cmp.Or(r.params.value("scsi_id"), r.id[:min(16, len(r.id))]), cmp.Or(r.params.value("scsi_sn"), fmt.Sprintf("%x", md5.Sum([]byte(r.id)))[:8])
}

// tgtWWID returns the part of the WWID that tgtd derives from a LUN's SCSI ID.
func (r *resource) tgtWWID() string {
	id, _ := r.diskIdentity()
	return strings.TrimLeft(notHexadecimal.ReplaceAllString(strings.ToLower(id), "0"), "0")
}

// iscsi converts a target or a LUN. The last of them in a service becomes the process that serves all.
func (c *converter) iscsi(s *service, r *resource) {
	targets := ofKind(s.members, kindTarget)
	tid := 1 + slices.IndexFunc(targets, func(t *resource) bool { return t == r || t.params.value("iqn") == r.params.value("target_iqn") })
	word := func(name, value string) string {
		if !tgtWord.MatchString(value) {
			r.refuse("its parameter " + name + " is empty, or has characters that the import cannot pass to tgtadm")
			return "?"
		}
		return value
	}
	switch {
	case tid == 0:
		r.refuse("no iSCSITarget with its target_iqn runs on the same node")
	case r.kind == kindTarget:
		s.targetCalls = append(s.targetCalls, c.target(s, r, tid, word)...)
	default:
		s.lunCalls = append(s.lunCalls, c.lun(s, r, targets[tid-1], tid, word)...)
	}
	if r.why == "" {
		c.parameterFates(r, iscsiParameters)
		c.skipOperations(r, "hanode monitors the process tgtd and its port")
	}
	if !r.isLast(kindTarget, kindLUN) {
		return
	}
	portals := c.portals(s, r, targets)
	calls := slices.Concat(s.targetCalls, s.lunCalls)
	for _, portal := range portals { // last, because an initiator can give up if its target or LUN is missing
		calls = append(calls, "--mode portal --op new --param portal="+portal.String())
	}
	text := fmt.Sprintf("process %q {\nstart = [\n\"/bin/sh\", \"-efc\",\n%s,\n\"tgtd\", \"%d\",\n", s.label("process", "tgtd"), convert.Quote(tgtScript), 100+slices.Index(c.services, s))
	for _, call := range calls {
		text += convert.Quote(call) + ",\n"
	}
	s.write(r, text+"]\nstop_signal = \"KILL\"\n}")
	s.processes[r] = true
	if len(portals) > 0 {
		s.checkPort("iscsi", portals[0])
	}
	s.setup = append(s.setup, Step{"On every node of " + s.name + ", install tgt, and disable its unit and any other iSCSI target.",
		[]string{"apt install tgt", "systemctl disable --now tgt"}})
}

// checkPort adds a check of the address on which a server listens.
func (s *service) checkPort(name string, at netip.AddrPort) {
	if at.Addr().IsUnspecified() {
		at = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), at.Port())
	}
	fmt.Fprintf(&s.body, "\ncheck %q {\ntcp = %q\n}\n", s.label("check", name), at)
}

func (r *resource) initiators() []string {
	return slices.Sorted(strings.FieldsSeq(r.params.value("allowed_initiators")))
}

// admitted returns the initiators of a target. If it names none, they are those that each of its LUNs names. None means all.
func (r *resource) admitted() []string {
	luns := slices.DeleteFunc(ofKind(r.service.members, kindLUN), func(l *resource) bool { return l.params.value("target_iqn") != r.params.value("iqn") })
	if len(r.initiators()) > 0 || len(luns) == 0 || slices.ContainsFunc(luns, func(l *resource) bool { return !slices.Equal(l.initiators(), luns[0].initiators()) }) {
		return r.initiators()
	}
	return luns[0].initiators()
}

func (c *converter) target(s *service, r *resource, tid int, word func(name, value string) string) []string {
	calls := []string{fmt.Sprintf("--mode target --op new --tid %d --targetname %s", tid, word("iqn", r.params.value("iqn")))}
	for initiator := range strings.FieldsSeq(cmp.Or(strings.Join(r.admitted(), " "), "ALL")) {
		by := "address"
		if kind, _, _ := strings.Cut(initiator, "."); oneOf(kind, "iqn eui naa") {
			by = "name"
		}
		calls = append(calls, fmt.Sprintf("--mode target --op bind --tid %d --initiator-%s %s", tid, by, word("allowed_initiators", initiator)))
	}
	if user := r.params.value("incoming_username"); user != "" {
		targets := ofKind(s.members, kindTarget)
		first := slices.IndexFunc(targets, func(t *resource) bool { return t.params.value("incoming_username") == user })
		file := fmt.Sprintf("/etc/hanode/%s-%d.chap", s.name, first+1)
		if targets[first].params.value("incoming_password") != r.params.value("incoming_password") {
			r.refuse("tgtd has one password for each user, and " + targets[first].id + " gives this user another")
		} else if targets[first] == r {
			calls = append(calls, "--mode account --op new --user "+word("incoming_username", user)+" --password "+file)
			s.setup = append(s.setup, Step{"On every node of " + s.name + ", write the incoming_password of " + oneLine(r.id) + " to " + file + ".",
				[]string{"install -D -m 600 /dev/null " + file, "editor " + file}})
		}
		calls = append(calls, fmt.Sprintf("--mode account --op bind --tid %d --user %s", tid, word("incoming_username", user)))
		c.tell(r.params["incoming_password"], convert.Otherwise, "a secret is not written to the spec. Put it into "+file)
	}
	if r.why == "" {
		if len(r.initiators()) < len(r.admitted()) {
			c.tell(r.element, convert.Otherwise, "all of its LUNs have the same allowed_initiators, so the target admits only those. Other initiators can no longer log in")
		}
		c.tell(r.element, convert.Otherwise, "a target of tgtd, which a lease can fence. SCSI reservations do not survive a failover")
		c.carry(r, "the calls of tgtadm in service "+convert.Quote(s.name), "iqn", "allowed_initiators", "incoming_username", "portals")
	}
	return calls
}

func (c *converter) lun(s *service, r, target *resource, tid int, word func(name, value string) string) []string {
	number, err := strconv.Atoi(r.params.value("lun"))
	switch {
	case err != nil || number < 0:
		r.refuse("its lun parameter is not a number")
	case len(r.initiators()) > 0 && !slices.Equal(r.initiators(), target.admitted()):
		r.refuse("tgtd admits an initiator to all LUNs of a target, and this LUN has its own allowed_initiators. Give it a target of its own")
	case cmp.Or(r.params.value("tgt_device_type"), "disk") != "disk":
		r.refuse("only disks are converted")
	case r.replica == nil && !s.filesystemOf(r.device()).isVolume():
		r.refuse("its path is not on DRBD, although another LUN of its service is")
	case r.replica == nil && s.filesystemOf(r.device()).why != "":
		r.refuse("its file system " + s.filesystemOf(r.device()).id + " was not converted")
	}
	if r.why != "" {
		return nil
	}
	if number == 0 { // tgtd's controller
		for slices.ContainsFunc(ofKind(s.members, kindLUN), func(o *resource) bool {
			return o.params.value("target_iqn") == r.params.value("target_iqn") && o.params.value("lun") == strconv.Itoa(number)
		}) {
			number++
		}
		c.tell(r.params["lun"], convert.Otherwise, fmt.Sprintf("tgtd reserves LUN 0, so this disk becomes LUN %d. Update initiators that select it by its number", number))
	} else {
		c.carry(r, "the calls of tgtadm in service "+convert.Quote(s.name), "lun")
	}
	file := path.Clean(r.device())
	if r.replica != nil {
		v := c.images(s, r, r.replica)
		file = v.dir + "/" + s.label("image", r.id) + ".img"
		v.copying = append(v.copying, copyDevice(shellWord(r.device()), file))
	}
	id, serial := r.diskIdentity()
	implementation, kept := cmp.Or(r.params.value("implementation"), target.params.value("implementation")), "the same SCSI ID and serial number"
	collides := func(o *resource) bool { return o != r && o.tgtWWID() == r.tgtWWID() }
	if implementation != "tgt" && (implementation != "" || c.spend(len(c.primitives)) && slices.ContainsFunc(ofKind(c.primitives, kindLUN), collides)) {
		id = fmt.Sprintf("%x", md5.Sum([]byte(target.params.value("iqn")+" "+r.id)))[:16]
		kept = "the same serial number. Its SCSI ID becomes " + id + ", because tgtd derives the WWID from the hexadecimal digits of that ID"
	}
	identity := "scsi_id=" + word("scsi_id", id) + ",scsi_sn=" + word("scsi_sn", serial)
	for _, name := range []string{"vendor_id", "product_id"} {
		if value := r.params.value(name); value != "" {
			identity += "," + name + "=" + word(name, value)
		}
	}
	call := func(op, rest string) string {
		return fmt.Sprintf("--mode logicalunit --op %s --tid %d --lun %d %s", op, tid, number, rest)
	}
	how := "tgtd serves the data of " + r.device() + " from the replicated file " + file + ", with " + kept
	if implementation != "tgt" {
		how += ". If the target was not tgt, initiators see a new vendor and WWID once, so update multipath and /dev/disk/by-id paths"
	}
	c.tell(r.element, convert.Otherwise, how)
	c.carry(r, "the calls of tgtadm in service "+convert.Quote(s.name), "target_iqn", "path", "scsi_id", "scsi_sn", "vendor_id", "product_id", "allowed_initiators", "tgt_device_type")
	return []string{call("new", "--backing-store "+word("path", file)), call("update", "--params "+identity), call("update", "--params "+noWriteCache)}
}

// portals returns where tgtd listens. Services that can share a node listen on their own addresses only.
func (c *converter) portals(s *service, last *resource, targets []*resource) (out []netip.AddrPort) {
	for _, t := range targets {
		if t.params.value("portals") != targets[0].params.value("portals") {
			last.refuse("tgtd offers every target at every portal, and " + t.id + " has other portals than " + targets[0].id)
		}
		for portal := range strings.FieldsSeq(cmp.Or(strings.TrimSpace(t.params.value("portals")), "0.0.0.0:3260")) {
			at, err := netip.ParseAddrPort(portal)
			if err != nil {
				at, err = netip.ParseAddrPort(portal + ":3260")
			}
			addresses := []netip.Addr{at.Addr()}
			if at.Addr().IsUnspecified() && c.targetCount > 1 {
				addresses = s.addresses()
			}
			if err != nil || at.Addr().Zone() != "" || len(addresses) == 0 {
				last.refuse("the portals of " + t.id + " are not addresses that belong to this service alone")
				return nil
			}
			for _, addr := range addresses {
				if at = netip.AddrPortFrom(addr, at.Port()); !slices.Contains(out, at) {
					out = append(out, at)
				}
			}
		}
	}
	return out
}
