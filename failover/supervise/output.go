package supervise

import (
	"bytes"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/drain"
	"github.com/hanode/hanode/internal/base/rt"
)

// maxLine bounds a line of output; longer ones are handed on in pieces.
const maxLine = 8192

// A program may print maxLines lines a second, and maxLinesAtOnce after it has been quiet. What it prints beyond that is
// left out, and the log says how much: the daemon formats each line, and a program that prints an error without end must
// not cost it a processor.
const (
	maxLines       = 1000
	maxLinesAtOnce = 10 * maxLines
)

// One read in floodReads of a flood is followed by a pause of floodPause: some 64 MiB a second are read to be left out.
const (
	floodReads = 8
	floodPause = time.Millisecond
)

// readLines hands on each line without its end, and what is left at the end of the input.
func readLines(f *os.File, emit func([]byte)) {
	defer f.Close()
	b := lineBudget{left: maxLinesAtOnce, at: rt.Now(), emit: emit}
	defer func() { b.report() }()
	said, buf := drain.Reader(f), make([]byte, 0, maxLine)
	for floods := 0; ; {
		n, err := said.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		rest := buf
		for {
			i := bytes.IndexByte(rest, '\n')
			if i < 0 {
				break
			}
			if !b.take(rt.Now()) {
				last := bytes.LastIndexByte(rest, '\n')
				b.leftOut += bytes.Count(rest[:last+1], []byte{'\n'})
				rest = rest[last+1:]
				if floods++; floods%floodReads == 0 {
					time.Sleep(floodPause)
				}
				break
			}
			emit(rest[:i])
			rest = rest[i+1:]
		}
		if len(rest) == cap(buf) || err != nil && len(rest) > 0 {
			if b.take(rt.Now()) {
				emit(rest)
			} else {
				b.leftOut++
			}
			rest = nil
		}
		buf = buf[:copy(buf[:cap(buf)], rest)]
		if err != nil {
			return
		}
	}
}

// lineBudget says which lines are handed on.
type lineBudget struct {
	left    int
	at      cluster.Instant // when left grew last
	leftOut int
	emit    func([]byte)
}

func (b *lineBudget) take(now cluster.Instant) bool {
	if seconds := int(now.Sub(b.at) / time.Second); seconds > 0 {
		b.left = min(maxLinesAtOnce, b.left+seconds*maxLines)
		b.at = now
	}
	if b.left == 0 {
		return false
	}
	b.left--
	b.report()
	return true
}

func (b *lineBudget) report() {
	if b.leftOut > 0 {
		b.emit(fmt.Appendf(nil, "(%d lines suppressed: the process printed more than %d lines per second)", b.leftOut, maxLines))
		b.leftOut = 0
	}
}

// maxWords bounds what is kept of a line.
const maxWords = 200 // bytes

// Words are what one run of a program has printed last. Its end is often known before its last line has been read.
type Words struct {
	mu    sync.Mutex
	lines []string
	all   chan struct{} // closed when nothing more can come
}

// NewWords are those of a program that has said nothing yet.
func NewWords() *Words { return &Words{all: make(chan struct{})} }

// Note takes a line; an empty one says nothing.
func (w *Words) Note(line []byte) {
	text := launch.Line(line, maxWords)
	if text == "" {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines[max(len(w.lines)+1-launch.SummaryLines, 0):], text)
}

// End is called once, when all that was printed has been noted.
func (w *Words) End() { close(w.all) }

// Last summarizes the last lines of a program that has ended; "": it said nothing, or its output goes elsewhere. It waits until all of the output has been read, but no longer than most:
// somebody else may hold the other end of the pipe.
func (w *Words) Last(most time.Duration) string {
	if w == nil {
		return ""
	}
	if most > 0 {
		late := time.NewTimer(most)
		defer late.Stop()
		select {
		case <-w.all:
		case <-late.C:
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return launch.Summary(w.lines)
}
