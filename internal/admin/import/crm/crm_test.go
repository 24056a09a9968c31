package crm

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/import/cib"
)

const sample = `node 1: a
node $id="8a-1" b
# a comment
primitive data ocf:linbit:drbd \
	params drbd_resource=données
primitive web lsb:web
ms ms-data data meta notify=true
colocation together inf: web ms-data:Master
property stonith-enabled=false
property expected-quorum-votes=2
`

// translation has the elements that crmsh makes of sample.
const translation = `<cib><configuration>
<crm_config><cluster_property_set id="cib-bootstrap-options"><nvpair name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node uname="a" id="1"/><node uname="b" id="8a-1"/></nodes>
<resources><primitive id="web" class="lsb" type="web"/>
<master id="ms-data"><meta_attributes><nvpair name="notify" value="true"/></meta_attributes>
<primitive id="data" class="ocf" provider="linbit" type="drbd"><instance_attributes><nvpair name="drbd_resource" value="donn&amp;#233;es"/></instance_attributes></primitive>
</master></resources>
<constraints><rsc_colocation id="together"/></constraints></configuration></cib>`

func parse(t *testing.T, text string) *Config {
	t.Helper()
	c, err := Parse([]byte(text))
	if err != nil || !IsConfig([]byte(text)) {
		t.Fatalf("%s: it is not recognized: %v", text, err)
	}
	return c
}

func TestElementsHaveTheLinesOfTheirStatements(t *testing.T) {
	root, err := parse(t, strings.ReplaceAll(sample, "\n", " \r\n")).Read([]byte(translation))
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int{}
	root.Walk(func(e *cib.Element) bool {
		got[e.Name+" "+e.Get("uname")+e.Get("name")+e.Get("type")] = e.Line
		if value := e.Get("value"); e.Get("name") == "drbd_resource" && value != "données" {
			t.Errorf("the value has become %q", value)
		}
		return true
	})
	for element, line := range map[string]int{"node a": 1, "node b": 2, "nvpair drbd_resource": 4, "primitive web": 6, "nvpair notify": 7, "rsc_colocation ": 8, "nvpair stonith-enabled": 9} {
		if got[element] != line {
			t.Errorf("%s is at line %d, want %d", element, got[element], line)
		}
	}
}

func TestPastedTextMeansTheSame(t *testing.T) {
	const x, property = `primitive x Dummy params state="a  b"`, "property a=1"
	const want = x + " op monitor interval=5 depth=0\nproperty a=1\n"
	const op = " op monitor interval=5 depth=0\n"
	for name, text := range map[string]string{
		"crmsh's prompt":        "[root@a ~]# crm\ncrm(live)# configure\ncrm(live/a)configure# " + x + op + "WARNING: x: short timeout\ncrm(live)configure# " + property + "\ncrm(live)configure# commit\nbye",
		"a shell's prompt":      "root@a:~# crm configure " + x + " \\\n>" + op + "a:~ # crm configure " + property,
		"a script":              "#!/bin/sh\n# crm is needed\ncrm configure " + x + op + "$ sudo crm configure " + property,
		"root's bare prompt":    "# crm configure " + x + op + "# crm configure " + property,
		"the command of show":   "# crm configure show\n" + x + op + property,
		"typographic quotes":    "primitive\u00a0x Dummy params state=”a  b″" + op + property,
		"colors":                "\x1b[33m" + x + "\x1b(B\x1b[m" + op + property,
		"a shadow CIB":          "crm(live)# cib new s\ncrm(s)# configure " + x + op + property + "\ncrm(s)# cib commit s",
		"a changed setting":     x + op + "property cib-bootstrap-options: a=0\nproperty $id=\"cib-bootstrap-options\" a=2\n" + property,
		"a comment":             x + op + property + " # it's b=2",
		"lost backslashes":      "primitive x Dummy\n  params\tstate=\"a  b\"\n" + op + "property\n a=1",
		"a stray backslash":     x + strings.TrimSuffix(op, "\n") + " \\\n" + property,
		"depth before interval": x + " op monitor depth=0 interval=5\n" + property,
	} {
		if got := parse(t, text).String(); got != want {
			t.Errorf("%s: got\n%s", name, got)
		}
	}
	if got := parse(t, "primitive x ocf::a:b").String(); got != "primitive x ocf:a:b\n" {
		t.Errorf("the agent as crm_mon prints it: %s", got)
	}
	const quoted = `primitive x Dummy params state="“a” op monitor depth=0 interval=5"` + "\n"
	if got := parse(t, quoted).String(); got != quoted {
		t.Errorf("a value has changed: %s", got)
	}
}

func TestBadTextIsRefusedWithoutQuotingIt(t *testing.T) {
	for text, want := range map[string]string{
		"primitive x ocf:a:b;SECRET params a=1":                    "line 11: the agent's name",
		"primitive x \\\n lsb:../../bin/true":                      "line 11: the agent's name",
		`xml <primitive id="x" class="lsb" type="$(SECRET)"/>`:     "line 11: the agent's name",
		"crm(live)configure# delete web":                           "line 11 is not a statement",
		"# primitive x Dummy \\\n params a=SECRET":                 "line 12 is not a statement",
		"property a=\x00":                                          "line 11 has a control",
		"property a=1 \\\n # b=1 \\\n c=1":                         "line 11 has a comment",
		"crm node standby a":                                       "line 11 is a command outside",
		"crm(live)# node standby a":                                "line 11 is a command outside",
		"crm configure primitive x Dummy params state=$SECRET":     "line 11 uses a variable",
		"crm configure group g web && crm configure clone k g":     "line 11 uses a variable",
		"# crm configure primitive x Dummy params password=SECRET": "line 11 can be a comment",
	} {
		if _, err := Parse([]byte(sample + text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestWhatCrmshDropsOrRejectsIsNamed(t *testing.T) {
	withGroup := strings.Replace(translation, "</resources>", `<group id="g"/></resources>`, 1)
	for text, want := range map[string]string{"group g web undefined meta a=1": "line 11: member 2", "order o inf: web nothing": "line 11: crmsh has dropped"} {
		if _, err := parse(t, sample+text).Read([]byte(withGroup)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	err := parse(t, sample).Rejection("ERROR: lsb:web: got no meta-data\nERROR: syntax in primitive data password=SECRET\n")
	if !strings.HasPrefix(err.Error(), "line 4: crmsh rejects") || strings.Contains(err.Error(), "SECRET") {
		t.Errorf("got %v", err)
	}
}

func TestAFinalPromptIsIgnored(t *testing.T) {
	for _, prompt := range []string{"root@a:~# ", "[root@a ~]#"} {
		if got := statements([]byte("primitive p Dummy\n" + prompt)); len(got) != 1 {
			t.Errorf("%q: %v", prompt, got)
		}
	}
}

func TestModgroupChangesTheMembersOfItsGroup(t *testing.T) {
	const group = "primitive x Dummy\ngroup g a b meta priority=1\n"
	for commands, members := range map[string]string{
		"modgroup g add c\ncrm(live)configure# modgroup g add d": "a b c d",
		"modgroup g add c after a":                               "a c b",
		"modgroup g add c before a":                              "c a b",
		"modgroup g remove a":                                    "b",
	} {
		if got, want := parse(t, group+commands).String(), strings.Replace(group, "a b", members, 1); got != want {
			t.Errorf("%s: got\n%s", commands, got)
		}
	}
	for _, command := range []string{"", "g", "h add c", "g add a", "g remove c", "g add c after d", "g add c next a", "g remove a after b", "g add c=1"} {
		if _, err := Parse([]byte(group + "modgroup " + command)); err == nil || !strings.HasPrefix(err.Error(), "line 3 changes a group") {
			t.Errorf("modgroup %s: got %v", command, err)
		}
	}
}
