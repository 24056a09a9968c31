package ocf

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var (
	//go:embed skeleton/agent.sh
	skeletonAgent string
	//go:embed skeleton/test.sh
	skeletonTest string

	// Names that match need no quoting in a shell script, in XML or in a path.
	skeletonNameRE = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}:[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
)

// ErrSkeletonName is in the error of WriteSkeleton for a name that a new agent cannot have.
var ErrSkeletonName = errors.New("invalid agent name")

// WriteSkeleton writes a working agent and its test into dir, and returns their paths. It writes both or neither, and overwrites nothing.
func WriteSkeleton(dir, agent string) (agentPath, testPath string, err error) {
	provider, name, _ := strings.Cut(agent, ":")
	if !skeletonNameRE.MatchString(agent) {
		return "", "", fmt.Errorf("%w %q: expected provider:name with letters, digits and ._-, such as local:myapp", ErrSkeletonName, agent)
	}
	if provider == "heartbeat" || provider == "pacemaker" {
		return "", "", fmt.Errorf("%w %q: the provider %s belongs to a package; use another one, such as local", ErrSkeletonName, agent, provider)
	}
	fill := strings.NewReplacer("@PROVIDER@", provider, "@NAME@", name)
	agentPath = filepath.Join(dir, name)
	testPath = agentPath + ".test"
	if err := createScript(agentPath, fill.Replace(skeletonAgent)); err != nil {
		return "", "", err
	}
	if err := createScript(testPath, fill.Replace(skeletonTest)); err != nil {
		return "", "", errors.Join(err, os.Remove(agentPath))
	}
	return agentPath, testPath, nil
}

func createScript(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
