package main

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const module = "github.com/hanode/hanode/"

type mutant struct {
	key        uint64
	file       string // relative to the module
	line       int
	kind, text string
}

func (m mutant) id() string { return fmt.Sprintf("%010x", m.key) }

func (m mutant) String() string {
	return fmt.Sprintf("%s %s:%d %s `%.80s`", m.id(), m.file, m.line, m.kind, m.text)
}

// hash returns 40 bits.
func hash(parts ...any) uint64 {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return binary.BigEndian.Uint64(sum[:]) >> 24
}

// sample ranks the mutants by a hash, so a small change of the code changes little of a seed's sample.
func sample(all []mutant, seed uint64, n int) []mutant {
	byRank := func(a, b mutant) int { return cmp.Compare(hash(seed, a.key), hash(seed, b.key)) }
	return slices.SortedFunc(slices.Values(all), byRank)[:min(n, len(all))]
}

// instrumentTree returns the mutants below dirs, and the instrumented text of each file that has any.
func instrumentTree(root string, dirs []string) (all []mutant, sources map[string][]byte, err error) {
	sources = map[string][]byte{}
	visit := func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || strings.HasSuffix(file, "test")): // support for tests
			return fs.SkipDir
		case !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return err
		}
		found, text, err := instrument(file, text)
		if len(found) > 0 {
			all, sources[file] = append(all, found...), text
		}
		return err
	}
	for _, dir := range dirs {
		if err := fs.WalkDir(os.DirFS(root), dir, visit); err != nil {
			return nil, nil, err
		}
	}
	return all, sources, nil
}

// rewriter only inserts text within lines, so line numbers stay the same and every variable stays in use.
type rewriter struct {
	file    *token.File
	source  []byte
	inserts map[int]string // by offset
	mutants []mutant
	count   map[uint64]int // of mutants with the same function, kind and text

	function string
	releases map[string]bool // calls that only release a timer of this function
}

func instrument(name string, source []byte) ([]mutant, []byte, error) {
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, nil, err
	}
	r := &rewriter{file: files.File(f.Pos()), source: source, inserts: map[int]string{}, count: map[uint64]int{}}
	r.inserts[r.file.Offset(f.Name.End())] = `; import _probe "` + module + `internal/test/mutation/probe"`
	for _, decl := range f.Decls {
		r.function, r.releases = "", map[string]bool{}
		if fn, ok := decl.(*ast.FuncDecl); ok {
			r.function = fn.Name.Name
		}
		ast.PreorderStack(decl, nil, r.visit)
	}
	var out []byte
	for i, b := range source {
		out = append(append(out, r.inserts[i]...), b)
	}
	return r.mutants, out, nil
}

func (r *rewriter) text(n ast.Node) string {
	return strings.Join(strings.Fields(string(r.source[r.file.Offset(n.Pos()):r.file.Offset(n.End())])), " ")
}

// wrap adds a mutant. before is a format for its key.
func (r *rewriter) wrap(kind string, n ast.Node, before, after string) {
	m := mutant{file: r.file.Name(), line: r.file.Line(n.Pos()), kind: kind, text: r.text(n)}
	same := hash(m.file, r.function, kind, m.text)
	r.count[same]++
	m.key = hash(same, r.count[same])
	r.mutants = append(r.mutants, m)
	start, end := r.file.Offset(n.Pos()), r.file.Offset(n.End())
	r.inserts[start] += fmt.Sprintf(before, m.key)
	r.inserts[end] = after + r.inserts[end]
}

func (r *rewriter) visit(n ast.Node, parents []ast.Node) bool {
	switch n := n.(type) {
	case *ast.IfStmt:
		if !r.onlyLogs(n) {
			r.negate(n.Cond)
		}
	case *ast.ForStmt:
		r.negate(n.Cond)
	case *ast.CaseClause:
		if s, ok := parents[len(parents)-2].(*ast.SwitchStmt); ok && s.Tag == nil {
			for _, condition := range n.List {
				r.negate(condition)
			}
		}
	case *ast.ReturnStmt:
		r.swallow(n, parents)
	case *ast.ExprStmt:
		r.drop(n, n.X, parents)
	case *ast.GoStmt:
		r.drop(n, n.Call, parents)
	case *ast.DeferStmt:
		if !r.releases[r.callee(n.Call)] {
			r.drop(n, n.Call, parents)
		}
	case *ast.AssignStmt:
		last, callee := r.text(n.Lhs[len(n.Lhs)-1]), r.callee(n.Rhs[0])
		r.releases[last] = strings.HasSuffix(callee, ".WithTimeout") || strings.HasSuffix(callee, ".WithDeadline")
		r.releases[last+".Stop"] = callee == "time.NewTimer" || callee == "time.NewTicker"
		if !slices.ContainsFunc(n.Lhs, func(e ast.Expr) bool { return r.text(e) != "_" }) {
			r.drop(n, n.Rhs[0], parents)
		}
	}
	return true
}

func (r *rewriter) negate(condition ast.Expr) {
	if condition != nil {
		r.wrap("negate", condition, "_probe.On(%d) != bool(", ")")
	}
}

func (r *rewriter) drop(statement ast.Stmt, call ast.Expr, parents []ast.Node) {
	callee := r.callee(call)
	if callee == "" || callee == "panic" || isLog(callee) || endsWith(callee, ".Lock", ".Unlock", ".RLock", ".RUnlock") {
		return
	}
	switch parents[len(parents)-1].(type) {
	case *ast.IfStmt, *ast.ForStmt, *ast.SwitchStmt, *ast.TypeSwitchStmt: // their headers take only simple statements
		r.wrap("drop", statement, "func() { if !_probe.On(%d) { ", " } }()")
	default:
		r.wrap("drop", statement, "if !_probe.On(%d) { ", " }")
	}
}

func (r *rewriter) swallow(s *ast.ReturnStmt, parents []ast.Node) {
	var results *ast.FieldList // of the innermost function
	for _, p := range parents {
		switch p := p.(type) {
		case *ast.FuncDecl:
			results = p.Type.Results
		case *ast.FuncLit:
			results = p.Type.Results
		}
	}
	n := len(s.Results)
	if n == 0 || n != results.NumFields() || r.text(results.List[len(results.List)-1].Type) != "error" {
		return
	}
	if last := s.Results[n-1]; r.text(last) != "nil" {
		r.wrap("swallow", last, "_probe.Swallow(%d, ", ")")
	}
}

// callee returns the function that e calls, or "" if e is not a call.
func (r *rewriter) callee(e ast.Expr) string {
	if call, ok := e.(*ast.CallExpr); ok {
		return r.text(call.Fun)
	}
	return ""
}

// onlyLogs reports whether all branches of a statement consist of log calls.
func (r *rewriter) onlyLogs(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.ExprStmt:
		return isLog(r.callee(s.X))
	case *ast.IfStmt:
		return r.onlyLogs(s.Body) && (s.Else == nil || r.isLogBranch(s.Else))
	case *ast.BlockStmt:
		return !slices.ContainsFunc(s.List, func(s ast.Stmt) bool { return !r.isLogBranch(s) })
	}
	return false
}

// isLogBranch is false for a nested if, because its header may have an effect.
func (r *rewriter) isLogBranch(s ast.Stmt) bool {
	_, nested := s.(*ast.IfStmt)
	return !nested && r.onlyLogs(s)
}

func isLog(callee string) bool {
	return endsWith(strings.ToLower(callee), "log.debug", "log.info", "log.warn", "log.error")
}

func endsWith(s string, suffixes ...string) bool {
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(s, suffix) })
}
