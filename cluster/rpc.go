package cluster

import "strconv"

// rpcPrograms are the assigned numbers of the ONC RPC programs of NFS and NIS, by their names in rpc(5).
var rpcPrograms = map[string]uint32{"rpcbind": 100000, "portmapper": 100000, "nfs": 100003, "ypserv": 100004, "mountd": 100005, "ypbind": 100007,
	"yppasswdd": 100009, "rquotad": 100011, "nlockmgr": 100021, "status": 100024}

// RPCProgram returns the number of the program of an rpc check, which is a well-known name or a decimal number.
func RPCProgram(name string) (uint32, bool) {
	if n, ok := rpcPrograms[name]; ok {
		return n, true
	}
	n, err := strconv.ParseUint(name, 10, 32)
	return uint32(n), err == nil
}
