package lab

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"github.com/miekg/dns"
)

const (
	pourCommand   = "pour"   // FILE BYTES RATE: writes bytes that nothing can compress; rate 0: at once
	lookupCommand = "lookup" // SERVER NAME ADDRESS: ends when the server gives the name that address
)

func sitesChildMain(args []string, stderr io.Writer) int {
	if len(args) != 4 {
		return 2
	}
	do := pour
	if args[0] == lookupCommand {
		do = awaitName
	}
	if err := do(args[1], args[2], args[3]); err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

func pour(file, bytes, perSecond string) error {
	size, err1 := strconv.ParseInt(bytes, 10, 64)
	rate, err2 := strconv.ParseFloat(perSecond, 64)
	f, err := os.Create(file)
	if err := errors.Join(err1, err2, err); err != nil {
		return err
	}
	defer f.Close()
	var seed [32]byte
	copy(seed[:], fmt.Sprint(rand.Uint64()))
	random, block, begin := rand.NewChaCha8(seed), make([]byte, 1<<20), time.Now()
	if rate > 0 {
		block = block[:32<<10]
	}
	for done := int64(0); done < size; done += int64(len(block)) {
		if rate > 0 {
			time.Sleep(time.Duration(float64(done)/rate*float64(time.Second)) - time.Since(begin))
		}
		_, _ = random.Read(block) // it cannot fail
		if _, err := f.Write(block); err != nil {
			return err
		}
	}
	return f.Sync()
}

func awaitName(server, name, address string) (err error) {
	var got *dns.Msg
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if got, err = dns.Exchange(new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA), server+":53"); err != nil {
			continue
		}
		for _, rr := range got.Answer {
			if a, ok := rr.(*dns.A); ok && a.A.String() == address {
				return nil
			}
		}
		err = fmt.Errorf("the response was %v", got.Answer)
	}
	return fmt.Errorf("%s does not resolve to %s: %w", name, address, err)
}
