package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

// specFile is a spec as a person keeps it: in a file, on stdin, or in a folder with a file for each service.
type specFile struct {
	text   []byte
	folder *spec.Folder // nil: it is one file
}

// mostFiles bounds a folder: somebody who names / or a home directory by mistake is told so.
const mostFiles = 2000

// readSpec reads a file, stdin by the name "-", or all files *.hcl of a folder in the order of their names.
func (e *env) readSpec(path string) (*specFile, error) {
	if st, err := os.Stat(path); path == "-" || err != nil || !st.IsDir() {
		text, err := e.readFile(path)
		return &specFile{text: text}, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, &api.Error{Code: api.CodeUsage, What: err.Error(), Do: "specify a readable file or directory"}
	}
	var parts []spec.Part
	size := 0
	for _, f := range entries {
		if !strings.HasSuffix(f.Name(), ".hcl") || f.Name()[0] == '.' { // hidden files are those of editors
			continue
		}
		name := filepath.Join(path, f.Name())
		text, err := e.readFile(name)
		if err != nil {
			return nil, err
		}
		parts = append(parts, spec.Part{Name: name, Text: text})
		if size += len(text); size > api.MaxRequest || len(parts) > mostFiles {
			return nil, api.Errorf(api.CodeUsage, "the *.hcl files in %s exceed the limit of %d files or %d bytes", path, mostFiles, api.MaxRequest)
		}
	}
	if len(parts) == 0 {
		return nil, &api.Error{Code: api.CodeUsage, What: path + " contains no .hcl files", Do: "specify a spec file or the directory that contains your spec"}
	}
	folder, err := spec.Join(parts)
	if err != nil {
		return nil, api.Errorf(api.CodeInvalid, "%v", err)
	}
	return &specFile{folder.Text, folder}, nil
}

// place names in each problem the file in which its line stands.
func (s *specFile) place(ds []api.Diagnostic) {
	if s.folder == nil {
		return
	}
	for i := range ds {
		if ds[i].Line > 0 {
			ds[i].File, ds[i].Line = s.folder.Place(ds[i].Line)
		}
	}
}

// placeError does the same in the answer of the daemon.
func (s *specFile) placeError(err error) error {
	if wrong, ok := err.(*api.Error); ok {
		s.place(wrong.Problems)
	}
	return err
}
