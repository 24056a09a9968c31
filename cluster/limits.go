package cluster

// What a cluster carries. Each limit is one number that every part keeps to: a spec that goes beyond one is refused before anything is done, by `spec check`
// and by `apply`. docs/reference/limits.md lists all of them.
const (
	MaxServices  = 512  // in one cluster, all of which one node may run
	MaxAddresses = 16   // of one service
	MaxRegions   = 16   // of one service
	MaxNodeVIPs  = 1024 // addresses that may come to one node

	// MaxString is the longest argument or variable of the environment, "NAME=" included, that Linux gives to a program (MAX_ARG_STRLEN, execve(2)).
	MaxString = 128<<10 - 1
)
