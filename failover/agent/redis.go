package agent

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
)

// pingRedis succeeds if a Redis server answers PING. It sends the password only if the server asks for one.
func pingRedis(ctx context.Context, spec *cluster.CheckSpec) (string, error) {
	conn, err := dial(ctx, "tcp", spec.Target)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	replies := bufio.NewReader(io.LimitReader(conn, maxBody))
	call := func(words ...string) (string, error) {
		request := fmt.Appendf(nil, "*%d\r\n", len(words))
		for _, w := range words {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(w), w)
		}
		_, _ = conn.Write(request) // a server that has closed the connection may have sent the reason
		reply, err := replies.ReadString('\n')
		return strings.TrimSpace(reply), err
	}
	reply, err := call("PING")
	if strings.HasPrefix(reply, "-NOAUTH") && spec.PasswordFile != "" {
		var text string
		if text, err = readPasswordFile(spec.PasswordFile); err != nil {
			return "", err
		}
		if reply, err = call("AUTH", redisPassword(text)); reply == "+OK" {
			reply, err = call("PING")
		} else if strings.HasPrefix(reply, "-") { // the reply may quote the password
			reply = "-the server rejected the password from " + spec.PasswordFile
		}
	}
	switch why, isError := strings.CutPrefix(reply, "-"); {
	case err != nil:
		return "", err
	case reply == "+PONG":
		return "Redis is responding", nil
	case !isError:
		return "", fmt.Errorf("%s is not a Redis server", spec.Target)
	case strings.HasPrefix(why, "LOADING"):
		return "", loading{errors.New(why)}
	case strings.HasPrefix(why, "ERR max number of clients"):
		return "", busy{errors.New(why)}
	default:
		return "", refused{errors.New(why)}
	}
}

// redisPassword returns the last requirepass of a Redis configuration file, or else the first line.
func redisPassword(text string) string {
	password := firstLine(text)
	for l := range strings.Lines(text) {
		value, ok := strings.CutPrefix(strings.TrimSpace(l), "requirepass ")
		if !ok {
			continue
		}
		value = strings.TrimSpace(value)
		var err error
		if password, err = strconv.Unquote(value); err != nil {
			password = strings.Trim(value, "'")
		}
	}
	return password
}
