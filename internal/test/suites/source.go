package main

import (
	"errors"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

const module = "github.com/hanode/hanode/"

// inNamespace looks like a switch, but the tests of internal/daemon/node set it themselves.
const inNamespace = `"HANODE_NODE_TEST"`

// test is a test function, and what it reaches directly or through helpers.
type test struct {
	pkg, name string
	cluster   bool     // it reaches tier.IsGate, so it does more outside the gate
	timing    bool     // it reaches tier.IsTiming
	switches  []string // environment variables and flags without which it skips
}

// source is the graph of references between the declarations of test code. A declaration is identified by the position
// of its name. Only this module is type-checked, which needs no build and is enough to resolve its own names.
type source struct {
	root     string
	fset     *token.FileSet
	files    map[string]*ast.File
	imported map[string]*types.Package
	info     types.Info
	bodies   map[token.Pos]ast.Node
	methods  map[[2]string][]token.Pos // by directory and name
	nodes    map[token.Pos]*node
	err      error
}

type node struct {
	references []token.Pos
	switches   []string
}

// loadTests returns all tests of the module in root, ordered by package.
func loadTests(root string) (all tests, err error) {
	s := &source{root: root, fset: token.NewFileSet(), files: map[string]*ast.File{},
		imported: map[string]*types.Package{}, info: types.Info{Uses: map[*ast.Ident]types.Object{}},
		bodies: map[token.Pos]ast.Node{}, methods: map[[2]string][]token.Pos{}, nodes: map[token.Pos]*node{}}
	tier, err := s.Import(module + "internal/test/tier")
	if err != nil {
		return nil, err
	}
	err = filepath.WalkDir(root, func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() || dir == root {
			return err
		}
		if d.Name() == "testdata" || d.Name()[0] == '.' {
			return fs.SkipDir
		}
		if found, _ := filepath.Glob(filepath.Join(dir, "*_test.go")); len(found) == 0 {
			return nil
		}
		found, err := s.testsIn(dir, tier.Scope())
		all = append(all, found...)
		return err
	})
	return all, errors.Join(err, s.err)
}

func (s *source) testsIn(dir string, tier *types.Scope) (found tests, err error) {
	p, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	pkg, err := filepath.Rel(s.root, dir)
	if err != nil {
		return nil, err
	}
	s.imported[module+pkg] = s.check(dir, slices.Concat(p.GoFiles, p.TestGoFiles))
	s.check(dir, p.XTestGoFiles)
	var names []*ast.Ident
	var setup []token.Pos
	for _, file := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		for _, d := range s.parse(dir, file).Decls {
			switch f, ok := d.(*ast.FuncDecl); {
			case !ok || f.Recv != nil:
			case f.Name.Name == "TestMain" || f.Name.Name == "init":
				setup = append(setup, f.Name.Pos())
			case strings.HasPrefix(f.Name.Name, "Test") || strings.HasPrefix(f.Name.Name, "Fuzz"):
				names = append(names, f.Name)
			}
		}
	}
	for _, name := range names {
		reached := map[token.Pos]bool{}
		switches := s.visit(reached, name.Pos())
		slices.Sort(switches)
		timing := reached[tier.Lookup("IsTiming").Pos()]
		s.visit(reached, setup...) // it can set the size of every test
		found = append(found, test{pkg: "./" + pkg, name: name.Name, switches: slices.Compact(switches),
			cluster: reached[tier.Lookup("IsGate").Pos()], timing: timing})
	}
	return found, nil
}

// Import implements types.Importer.
func (s *source) Import(path string) (*types.Package, error) {
	pkg, ours := strings.CutPrefix(path, module)
	if !ours {
		return nil, errors.ErrUnsupported
	}
	if s.imported[path] == nil {
		p, err := build.ImportDir(filepath.Join(s.root, pkg), 0)
		if err != nil {
			return nil, err
		}
		s.imported[path] = s.check(p.Dir, p.GoFiles)
	}
	return s.imported[path], nil
}

func (s *source) check(dir string, names []string) *types.Package {
	var files []*ast.File
	for _, name := range names {
		files = append(files, s.parse(dir, name))
	}
	config := types.Config{Importer: s, Error: func(error) {}}
	p, _ := config.Check(dir, s.fset, files, &s.info) // every use of another module is an error
	return p
}

// parse reads a file once. It records the declarations of test code, and drops the function bodies of other code.
func (s *source) parse(dir, name string) *ast.File {
	path := filepath.Join(dir, name)
	if f := s.files[path]; f != nil {
		return f
	}
	f, err := parser.ParseFile(s.fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		s.err, f = err, &ast.File{Name: ast.NewIdent("invalid")}
	}
	s.files[path] = f
	testCode := strings.HasSuffix(name, "_test.go") || strings.HasSuffix(dir, "test") || strings.Contains(dir, "internal/test/")
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if !testCode || n.Body == nil {
				n.Body = nil
				break
			}
			s.bodies[n.Name.Pos()] = n.Body
			if key := [2]string{dir, n.Name.Name}; n.Recv != nil {
				s.methods[key] = append(s.methods[key], n.Name.Pos())
			}
		case *ast.ValueSpec:
			for _, name := range n.Names {
				s.bodies[name.Pos()] = n
			}
		case *ast.AssignStmt:
			if n.Tok == token.DEFINE {
				for i, name := range n.Lhs {
					s.bodies[name.Pos()] = n.Rhs[min(i, len(n.Rhs)-1)]
				}
			}
		}
		return true
	})
	return f
}

// visit marks all that some declarations reach, and returns the switches on the way.
func (s *source) visit(reached map[token.Pos]bool, from ...token.Pos) (switches []string) {
	for _, pos := range from {
		if !reached[pos] && s.bodies[pos] != nil {
			reached[pos] = true
			n := s.node(pos)
			switches = append(append(switches, n.switches...), s.visit(reached, n.references...)...)
		}
	}
	return switches
}

func (s *source) node(pos token.Pos) *node {
	if n := s.nodes[pos]; n != nil {
		return n
	}
	n, body := &node{}, s.bodies[pos]
	s.nodes[pos] = n
	ast.Inspect(body, func(x ast.Node) bool {
		switch x := x.(type) {
		case *ast.Ident:
			if o := s.info.Uses[x]; o != nil && (o.Pos() < body.Pos() || o.Pos() >= body.End()) {
				n.references = append(n.references, o.Pos())
			}
		case *ast.CallExpr:
			if f, ok := x.Fun.(*ast.SelectorExpr); ok && s.dynamic(f.Sel) {
				dir := filepath.Dir(s.fset.File(pos).Name())
				n.references = append(n.references, s.methods[[2]string{dir, f.Sel.Name}]...)
			}
		case *ast.IfStmt:
			if slices.ContainsFunc(x.Body.List, isSkip) {
				n.switches = append(n.switches, s.switchesIn(x.Cond)...)
			}
		}
		return true
	})
	return n
}

// dynamic reports whether a call can reach any method of that name, because the receiver's type is not known.
func (s *source) dynamic(name *ast.Ident) bool {
	if f, ok := s.info.Uses[name].(*types.Func); ok {
		return f.Signature().Recv() != nil && types.IsInterface(f.Signature().Recv().Type())
	}
	return s.info.Uses[name] == nil && !name.IsExported()
}

func isSkip(statement ast.Stmt) bool {
	if e, ok := statement.(*ast.ExprStmt); ok {
		if call, ok := e.X.(*ast.CallExpr); ok {
			f, ok := call.Fun.(*ast.SelectorExpr)
			return ok && strings.HasPrefix(f.Sel.Name, "Skip")
		}
	}
	return false
}

// switchesIn returns the HANODE_ variables and flags from which an expression is computed. It does not enter functions.
func (s *source) switchesIn(expression ast.Node) (switches []string) {
	ast.Inspect(expression, func(x ast.Node) bool {
		switch x := x.(type) {
		case *ast.BasicLit:
			if strings.HasPrefix(x.Value, `"HANODE_`) && !strings.Contains(x.Value, "=") && x.Value != inNamespace {
				switches = append(switches, strings.Trim(x.Value, `"`))
			}
		case *ast.CallExpr:
			if len(x.Args) == 3 && strings.HasPrefix(types.ExprString(x.Fun), "flag.") {
				switches = append(switches, "-"+strings.Trim(types.ExprString(x.Args[0]), `"`))
			}
		case *ast.Ident:
			o := s.info.Uses[x]
			if _, function := o.(*types.Func); o != nil && !function && s.bodies[o.Pos()] != nil {
				switches = append(switches, s.switchesIn(s.bodies[o.Pos()])...)
			}
		case *ast.FuncLit:
			return false
		}
		return true
	})
	return switches
}
