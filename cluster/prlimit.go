package cluster

import "slices"

// Prlimit is the program from util-linux that a converted systemd unit uses to set its resource limits.
const Prlimit = "/usr/bin/prlimit"

// Program returns the command that argv finally executes: the part after "--" if argv starts with Prlimit, and otherwise argv.
func Program(argv []string) []string {
	if i := slices.Index(argv, "--"); i > 0 && i < len(argv)-1 && argv[0] == Prlimit {
		return argv[i+1:]
	}
	return argv
}
