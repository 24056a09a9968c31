package rules

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// rooms are the packages whose constants docs/reference/limits.md and docs/internals/limits.md name.
var rooms = map[string]string{"incident": "internal/api/incident", "cluster": "cluster", "spec": "cluster/spec", "member": "internal/daemon/member", "store": "replication/memory/store", "api": "internal/api",
	"state": "cluster/state", "raft": "cluster/raft", "notify": "failover/notify", "agent": "failover/agent", "ocf": "failover/supervise/ocf", "supervise": "failover/supervise", "logpipe": "internal/base/logpipe",
	"server": "replication/server", "launch": "failover/supervise/launch", "keepalived": "internal/admin/import/keepalived", "convert": "internal/admin/import/convert",
	"output": "internal/daemon/output", "cib": "internal/admin/import/cib", "drbd": "internal/admin/import/drbd", "pacemaker": "internal/admin/import/pacemaker",
	"arbiter": "internal/daemon/arbiter", "operate": "internal/daemon/operate", "web": "internal/admin/web", "sandbox": "internal/daemon/sandbox"}

func TestThePageOfLimitsSaysWhatTheCodeDoes(t *testing.T) {
	pages := []string{"../../../docs/reference/limits.md", "../../../docs/internals/limits.md"}
	var doc []byte
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		doc = append(doc, text...)
	}
	rows := regexp.MustCompile("(?m)^\\| ([^|]+) \\| (\\d+)( KiB| MiB| bytes)? \\| .* \\| `(\\w+)\\.(\\w+)` \\|$").FindAllStringSubmatch(string(doc), -1)
	headerRows := 2 * strings.Count(string(doc), "\n| --- |") // each table has a row of titles and a separator
	if all := strings.Count(string(doc), "\n| ") - headerRows; len(rows) != all || all < 20 {
		t.Errorf("%d of %d rows can be read", len(rows), all)
	}
	for _, row := range rows {
		unit := map[string]int64{"": 1, " bytes": 1, " KiB": 1 << 10, " MiB": 1 << 20}[row[3]]
		var n int64
		fmt.Sscan(row[2], &n)
		if got := constantOf(t, rooms[row[4]], row[5]); got != n*unit {
			t.Errorf("%s: the page says %s%s, and %s.%s is %d", row[1], row[2], row[3], row[4], row[5], got)
		}
	}
}

// constantOf finds a constant of numbers alone; -1: there is none.
func constantOf(t *testing.T, dir, name string) int64 {
	files, err := filepath.Glob("../../../" + dir + "/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok || g.Tok != token.CONST {
				continue
			}
			for _, s := range g.Specs {
				for i, id := range s.(*ast.ValueSpec).Names {
					if id.Name == name && i < len(s.(*ast.ValueSpec).Values) {
						v, _ := constant.Int64Val(value(s.(*ast.ValueSpec).Values[i]))
						return v
					}
				}
			}
		}
	}
	return -1
}

func value(e ast.Expr) constant.Value {
	switch e := e.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0)
	case *ast.BinaryExpr:
		x, y := value(e.X), value(e.Y)
		if e.Op == token.SHL {
			n, _ := constant.Uint64Val(y)
			return constant.Shift(x, e.Op, uint(n))
		}
		return constant.BinaryOp(x, e.Op, y)
	}
	return constant.MakeInt64(-1)
}
