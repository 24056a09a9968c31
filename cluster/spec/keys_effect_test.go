package spec

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// A key has an effect if it reaches a field of the compiled spec that the daemon reads. Otherwise NotYet must list it, so that apply
// refuses it or warns.
func TestEveryKeyHasAnEffectOrIsReported(t *testing.T) {
	product := readProduct(t)
	checked := map[string]bool{}
	walk(Root(), mustParse(t, string(validFile(t, "everything"))), "", "", func(b *Block, v any, _, _ string) {
		for i := range b.Keys {
			k := &b.Keys[i]
			name := b.Name + " " + k.Name
			if checked[name] {
				continue
			}
			checked[name] = true
			if slices.ContainsFunc(NotYet(), func(l Limit) bool {
				return l.Block == b.Name && l.Value == "" && (l.Key == k.Name || k.Only != nil && l.Key == k.Only.Key && k.Only.Values == nil)
			}) {
				continue
			}
			owner, path := compiledField(k, v)
			switch {
			case path == nil:
				t.Errorf("%s is not stored in the compiled spec", name)
			case !product.reads(owner, path):
				t.Errorf("%s has no effect: no daemon code reads cluster.%s.%s. Implement it, or add it to NotYet", name, owner.Name(), path[len(path)-1].Name)
			case k.Kind && b.kind != nil && !product.strings[`"`+k.Name+`"`]:
				t.Errorf("%s has no effect: no daemon code distinguishes this kind", name)
			default:
				product.scopes.check(t, b, k, owner.PkgPath()+"."+owner.Name()+"."+path[len(path)-1].Name)
			}
		}
	})
	eachKey(Root(), func(b *Block, k *Key) {
		if !checked[b.Name+" "+k.Name] {
			t.Errorf("%s %s was not checked: add its block to testdata/valid/everything.hcl", b.Name, k.Name)
		}
	})
	volume := reflect.TypeFor[cluster.VolumeSpec]()
	if unread, _ := volume.FieldByName("Passthrough"); product.reads(volume, []reflect.StructField{unread}) {
		t.Error("the analysis finds a reader of VolumeSpec.Passthrough, which has none")
	}
}

// compiledField returns the type and the field in which a key is stored. The path has two fields for an embedded struct.
func compiledField(k *Key, block any) (reflect.Type, []reflect.StructField) {
	v := reflect.ValueOf(block).Elem()
	if m, ok := block.(*namedMember); ok {
		v = reflect.ValueOf(&m.NodeSpec).Elem()
	}
	for _, f := range reflect.VisibleFields(v.Type()) {
		if v.FieldByIndex(f.Index).Addr().Interface() != k.field(block) || f.Tag.Get("json") == "-" {
			continue
		}
		if len(f.Index) > 1 {
			return v.Type(), []reflect.StructField{v.Type().Field(f.Index[0]), f}
		}
		return v.Type(), []reflect.StructField{f}
	}
	return nil, nil
}

// productUse is what the daemon's code uses of package cluster.
type productUse struct {
	fields  map[string]bool // "HookSpec.Timeout"
	strings map[string]bool // literals, with their quotes, in packages that read a Kind field
	scopes  fieldReads
}

func (p productUse) reads(owner reflect.Type, path []reflect.StructField) bool {
	for _, f := range path {
		if !p.fields[owner.Name()+"."+f.Name] {
			return false
		}
		owner = f.Type
	}
	return true
}

// readProduct type-checks the packages of the daemon. It leaves out this package, which parses, compares and prints every key.
func readProduct(t *testing.T) productUse {
	type pkg struct {
		ImportPath, Dir, Export string
		GoFiles, Deps           []string
	}
	vocabulary := reflect.TypeFor[cluster.Spec]().PkgPath()
	list := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,Deps", "../../internal/daemon/node")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	var own []pkg
	exports := map[string]string{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p pkg
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if p.ImportPath == vocabulary || slices.Contains(p.Deps, vocabulary) && p.ImportPath != vocabulary+"/spec" {
			own = append(own, p)
		}
	}
	use, fset := productUse{map[string]bool{}, map[string]bool{}, fieldReads{}}, token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	for _, p := range own {
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{},
			Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}
		if _, err := config.Check(p.ImportPath, fset, files, info); err != nil {
			t.Fatal(err)
		}
		use.add(files, info, vocabulary)
		use.scopes.add(fset, files, info, p.ImportPath == vocabulary)
	}
	return use
}

func (p productUse) add(files []*ast.File, info *types.Info, vocabulary string) {
	var literals []string
	assigned, readsKind := map[ast.Expr]bool{}, false
	for _, f := range files {
		for n := range ast.Preorder(f) {
			switch n := n.(type) {
			case *ast.BasicLit:
				literals = append(literals, n.Value)
			case *ast.AssignStmt:
				for _, left := range n.Lhs {
					assigned[left] = true
				}
			case *ast.SelectorExpr:
				if s := info.Selections[n]; s != nil && s.Kind() == types.FieldVal && !assigned[n] && s.Obj().Pkg().Path() == vocabulary {
					owner := s.Recv()
					for _, i := range s.Index() { // through embedded structs
						if pointer, ok := owner.Underlying().(*types.Pointer); ok {
							owner = pointer.Elem()
						}
						field := owner.Underlying().(*types.Struct).Field(i)
						p.fields[strings.TrimPrefix(types.Unalias(owner).String(), vocabulary+".")+"."+field.Name()] = true
						owner = field.Type()
					}
					readsKind = readsKind || n.Sel.Name == "Kind"
				}
			}
		}
	}
	for _, l := range literals {
		p.strings[l] = p.strings[l] || readsKind
	}
}
