package main

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/hanode/hanode/internal/test/tier"
)

const cibSamples = "../../internal/admin/import/pacemaker/testdata/"

func TestImportPacemaker(t *testing.T) {
	w := newWorld(t)
	cib, err := os.ReadFile(cibSamples + "drbd-web.xml")
	if err != nil {
		t.Fatal(err)
	}
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(`<?xml version="1.0" encoding="UTF-16"?>` + strings.ReplaceAll(string(cib), "\n", "\r\n"))
	f := w.keepalivedFiles("cib.xml", utf16, "drbd.conf", `include "/etc/drbd.d/*.res"; include "drbd.conf";`, "drbd.d/pages.res", "resource pages { protocol A; device /dev/drbd1; }",
		"outside.conf", `include "../../etc/passwd";`, "broken.res", "resource r {\n", "pcs.txt", "Resources:\n Resource: ip (class=ocf provider=heartbeat type=IPaddr2)")

	w.want(0, `mode = "async"`, "hanode volume adopt website/html --from /var/www/html", "import", "pacemaker", f[1], f[0], f[2])
	w.want(0, `nodes = ["b", "web1", "spare"]`, "assumes the mode sync", "import", "pacemaker", "--nodes", "b=web2.example.org", f[0])
	w.want(1, `service "website"`, "no matching file was read", "import", "pacemaker", f[0], f[3])
	w.want(1, "fencing is disabled", "", "import", "pacemaker", "--diagnose", f[0])
	w.want(2, "", "line 1: this section is not closed", "import", "pacemaker", f[0], f[4])
	w.want(2, "", "is not a CIB", "import", "pacemaker", f[5])
	w.want(2, "", "no node named c", "import", "pacemaker", "--nodes", "b=c", f[0])
	w.want(2, "", "name the nodes with --nodes", "import", "pacemaker", w.keepalivedFiles("empty.xml", "<configuration/>")[0])
	table := w.keepalivedFiles("exports", "/srv/other 192.0.2.0/24(rw)\n")
	w.want(1, `service "website"`, "/srv/other 192.0.2.0/24", "import", "pacemaker", f[0], f[1], table[0])
	c := w.keepalivedFiles("saved.txt", "\ufefftotem {\r\n\ttoken: 5000\r\n\ttoken_coefficient: 0\r\n}\r\n", "corosync.conf", "")
	w.want(0, `lease   = "16.5s"`, "Corosync declares a node lost after 11s", "import", "pacemaker", c[0], f[0], f[1])
	w.want(2, "", "it has no totem section", "import", "pacemaker", f[0], c[1])
	w.want(2, "", "specify one corosync.conf", "import", "pacemaker", f[0], c[0], c[1])
	if r := w.run("import", "pacemaker", "--json", cibSamples+"shared-disk.xml"); !strings.Contains(r.out, `"steps"`) || strings.Contains(r.out+r.errOut, "SECRET") {
		t.Errorf("want steps and no secret:\n%s%s", r.out, r.errOut)
	}
}

func TestAnImportEndsWhenItIsInterrupted(t *testing.T) {
	w := newWorld(t)
	stdin, writer := io.Pipe()
	defer writer.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var errOut strings.Builder
	ended := make(chan int, 1)
	go func() { ended <- run(ctx, w.env(stdin, io.Discard, &errOut), []string{"import", "pacemaker", "-"}) }()
	io.WriteString(writer, "<cib>")
	cancel()
	select {
	case status := <-ended:
		if status != 1 || !strings.Contains(errOut.String(), "nothing was changed") {
			t.Errorf("exit status %d:\n%s", status, &errOut)
		}
	case <-time.After(tier.Hang):
		t.Fatal("the import continues")
	}
}
