package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// volumesInTurns is a round of volbench turns, with the servers of both trees. It gives several pairs of each figure.
func volumesInTurns(trees [2]string, first int) (pairs [][2][]figure, _ error) {
	var programs [2]string
	for i, tree := range trees {
		var err error
		if programs[i], err = buildVolbench(tree); err != nil {
			return nil, err
		}
	}
	cmd := exec.Command(programs[1], "turns", "--other", programs[0], fmt.Sprint("--second=", first == 0),
		"--workloads", "write_seq,write_rand_4k,fdatasync_4k,create_4k,untar,sqlite_wal")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("volbench turns: %w", err)
	}
	for line := range bytes.Lines(out) {
		var both [2]json.RawMessage
		if err := json.Unmarshal(line, &both); err != nil {
			return nil, fmt.Errorf("volbench turns has said %q: %w", line, err)
		}
		pairs = append(pairs, [2][]figure{figuresOf(both[0]), figuresOf(both[1])})
	}
	return pairs, nil
}

// buildVolbench makes bin/volbench of a tree, wherever that keeps its source.
func buildVolbench(tree string) (string, error) {
	source := "./internal/test/volbench"
	if _, err := os.Stat(filepath.Join(tree, source)); err != nil {
		source = "./internal/volbench"
	}
	if said, err := exec.Command("go", "build", "-C", tree, "-trimpath", "-o", "bin/volbench", source).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build volbench in %s: %w\n%s", tree, err, said)
	}
	return filepath.Abs(filepath.Join(tree, "bin/volbench"))
}
