package agent

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"time"

	"github.com/hanode/hanode/cluster"
)

// ONC RPC is defined in RFC 5531, and version 2 of rpcbind's protocol in RFC 1833. All fields that the check uses are 32-bit words.
const (
	rpcbindProgram, rpcbindVersion, rpcbindDump = 100000, 2, 4

	rpcSuccess, rpcNoProgram, rpcOtherVersion = 0, 1, 2 // accept_stat

	protocolTCP  = 6
	lastFragment = 1 << 31
	maxRPCReply  = 64 << 10
)

var (
	errNoProgram = errors.New("the server does not offer the program")
	errNotRPC    = errors.New("the reply is not a valid RPC message")
)

// callRPC succeeds if the program answers its null procedure, at target or at the port that rpcbind at target has registered for it. A
// registration alone is not enough, because it outlives a killed server. Without a program, any RPC server at target will do.
func callRPC(ctx context.Context, target, program string) (string, error) {
	if program == "" {
		if _, _, err := rpcCall(ctx, "tcp", target, rpcbindProgram, rpcbindVersion, 0); err != nil {
			return "", err
		}
		return "the RPC server at " + target + " is responding", nil
	}
	number, _ := cluster.RPCProgram(program)
	network, addr := "tcp", target
	version, err := rpcNull(ctx, network, addr, number)
	if errors.Is(err, errNoProgram) {
		if network, addr, err = rpcLookup(ctx, target, number); err == nil {
			version, err = rpcNull(ctx, network, addr, number)
		}
	}
	if err != nil {
		return "program " + program, err
	}
	return fmt.Sprintf("program %s version %d is responding at %s (%s)", program, version, addr, network), nil
}

// rpcNull calls the null procedure of the highest version. The server reports its versions in the reply to a call of version 0.
func rpcNull(ctx context.Context, network, addr string, program uint32) (version uint32, err error) {
	status, body, err := rpcCall(ctx, network, addr, program, 0, 0)
	if err == nil && status == rpcOtherVersion && len(body) >= 2 {
		version = body[1]
		status, _, err = rpcCall(ctx, network, addr, program, version, 0)
	}
	switch {
	case err != nil || status == rpcSuccess:
		return version, err
	case status == rpcNoProgram:
		return 0, errNoProgram
	}
	return 0, fmt.Errorf("the server rejected the call with status %d", status)
}

// rpcLookup asks rpcbind for the address of a program, and prefers TCP.
func rpcLookup(ctx context.Context, rpcbind string, program uint32) (network, addr string, err error) {
	status, list, err := rpcCall(ctx, "tcp", rpcbind, rpcbindProgram, rpcbindVersion, rpcbindDump)
	if err != nil {
		return "", "", err
	}
	if status != rpcSuccess {
		return "", "", errNoProgram
	}
	host, _, _ := net.SplitHostPort(rpcbind)
	for ; len(list) >= 5 && list[0] == 1; list = list[5:] { // 1, program, version, protocol, port
		if list[1] == program {
			if addr = net.JoinHostPort(host, strconv.Itoa(int(list[4]))); list[3] == protocolTCP {
				return "tcp", addr, nil
			}
		}
	}
	if addr == "" {
		return "", "", errors.New("not registered with rpcbind at " + rpcbind)
	}
	return "udp", addr, nil
}

// rpcCall calls a procedure without arguments or credentials. It returns the accept_stat and the words after it.
func rpcCall(ctx context.Context, network, addr string, program, version, procedure uint32) (status uint32, body []uint32, err error) {
	conn, err := dial(ctx, network, addr)
	if err != nil {
		return 0, nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	id := rand.Uint32()
	call := []uint32{lastFragment | 40, id, 0, 2, program, version, procedure, 0, 0, 0, 0}
	if network == "udp" {
		call = call[1:]
	}
	if err := binary.Write(conn, binary.BigEndian, call); err != nil {
		return 0, nil, err
	}
	raw, err := readRPCReply(conn, network)
	if err != nil {
		return 0, nil, err
	}
	reply := make([]uint32, len(raw)/4)
	for i := range reply {
		reply[i] = binary.BigEndian.Uint32(raw[4*i:])
	}
	// id, REPLY, MSG_ACCEPTED, the verifier's flavor, length and bytes, accept_stat
	switch {
	case len(reply) < 3 || reply[0] != id || reply[1] != 1:
		return 0, nil, errNotRPC
	case reply[2] != 0:
		return 0, nil, refused{errors.New("the RPC server at " + addr + " denied the call")}
	case len(reply) < 6 || reply[4] > maxRPCReply || len(reply) < 6+int(reply[4]+3)/4:
		return 0, nil, errNotRPC
	}
	rest := reply[5+(reply[4]+3)/4:]
	return rest[0], rest[1:], nil
}

func readRPCReply(conn net.Conn, network string) ([]byte, error) {
	if network == "udp" {
		b := make([]byte, 8<<10)
		n, err := conn.Read(b)
		return b[:n], err
	}
	var reply []byte
	for mark := uint32(0); mark&lastFragment == 0; {
		if err := binary.Read(conn, binary.BigEndian, &mark); err != nil {
			return nil, err
		}
		size := int(mark &^ lastFragment)
		if mark == 0 || size > maxRPCReply-len(reply) {
			return nil, errNotRPC
		}
		reply = append(reply, make([]byte, size)...)
		if _, err := io.ReadFull(conn, reply[len(reply)-size:]); err != nil {
			return nil, err
		}
	}
	return reply, nil
}
