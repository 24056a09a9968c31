package sandbox

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestACanceledBackupGetsSIGTERM(t *testing.T) {
	nstest.NeedRoot(t)
	theirs, ours, err := os.Pipe()
	must(t, err)
	defer ours.Close()
	defer theirs.Close()
	script := fmt.Sprintf("echo started; exec sleep %.0f", tier.Timeout(20*time.Second).Seconds()) // the hang timeout
	program := launch.Program{Argv: []string{"sh", "-c", script}, Env: launch.BaseEnv("", "")}
	must(t, json.NewEncoder(ours).Encode(Backup{Program: program}))
	var messages strings.Builder
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", Command, StageBackup)
	cmd.ExtraFiles, cmd.Stdout = []*os.File{theirs}, &messages
	output, err := cmd.StderrPipe()
	must(t, err)
	must(t, cmd.Start())
	line, _ := bufio.NewReader(output).ReadString('\n')
	wantText(t, line, "started")
	ours.Close() // the daemon cancels a stage by closing its input
	must(t, cmd.Wait())
	r, err := ReadMessages(strings.NewReader(messages.String()), func(string) {})
	if err != nil || r.Passed || r.Reason != "sh ended with signal: terminated" {
		t.Errorf("the result is %+v, %v", r, err)
	}
}
