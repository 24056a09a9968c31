package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/admin/import/crm"
)

var errNoCrmsh = errors.New("it is the text of crm configure show, which only crmsh can read, and crmsh is not installed")

const crmshTimeout = 2 * time.Minute

// Version 2 of the schema has the syntax of both old and current clusters. The result is not validated against it.
const emptyCIB = `<cib validate-with="pacemaker-2.10" epoch="1" num_updates="0" admin_epoch="0">
<configuration><crm_config/><nodes/><resources/><constraints/></configuration><status/></cib>`

const crmshScript = "options check-frequency never\nconfigure\nload replace config.crm\nsave xml result.xml\nrefresh\n"

// readCRM has the installed crmsh translate a decoded file. crmsh works on a CIB in a temporary directory, so no cluster is contacted.
func readCRM(ctx context.Context, text []byte) (*cib.Element, error) {
	config, err := crm.Parse(text)
	if err != nil {
		return nil, err
	}
	program, err := exec.LookPath("crm")
	if err != nil {
		if program, err = exec.LookPath("/usr/sbin/crm"); err != nil {
			return nil, errNoCrmsh
		}
	}
	dir, err := os.MkdirTemp("", "hanode-import-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	for name, content := range map[string]string{"cib.xml": emptyCIB, "config.crm": config.String(), "script": crmshScript} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return nil, err
		}
	}
	limited, cancel := context.WithTimeout(ctx, crmshTimeout)
	defer cancel()
	cmd := exec.CommandContext(limited, program, "--force", "--display=plain", "--file=script")
	cmd.Dir, cmd.Env = dir, []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "HOME=" + dir, "CIB_file=" + filepath.Join(dir, "cib.xml")}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	output, err := cmd.CombinedOutput()
	xml, unread := os.ReadFile(filepath.Join(dir, "result.xml"))
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case limited.Err() != nil:
		return nil, fmt.Errorf("crmsh has not translated it within %v", crmshTimeout)
	case err != nil || unread != nil:
		return nil, config.Rejection(string(output))
	}
	return config.Read(xml)
}
