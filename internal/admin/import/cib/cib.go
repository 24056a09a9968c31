// Package cib reads a Pacemaker configuration (CIB) into a tree with line numbers. It records which attributes have been read, so that an
// importer can report the others. Its errors never quote the file, which contains passwords.
package cib

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Limits of a CIB. The status section counts only toward the size.
const (
	MaxFile     = 16 << 20
	MaxElements = 50_000
	maxDepth    = 32
	maxAttrs    = 64
)

// Element is an XML element.
type Element struct {
	Name     string
	Line     int
	Attrs    []Attr
	HasText  bool
	Parent   *Element
	Children []*Element
}

// Attr is an attribute of an element.
type Attr struct {
	Name, Value string
	Read        bool // by Element.Get
}

// Get returns an attribute and marks it as read. It returns "" if the element or the attribute does not exist.
func (e *Element) Get(name string) string {
	if e != nil {
		for i := range e.Attrs {
			if a := &e.Attrs[i]; a.Name == name {
				a.Read = true
				return a.Value
			}
		}
	}
	return ""
}

// All returns the children with one of the names.
func (e *Element) All(names ...string) (out []*Element) {
	if e != nil {
		for _, c := range e.Children {
			if slices.Contains(names, c.Name) {
				out = append(out, c)
			}
		}
	}
	return out
}

// Child returns the first child with the name, or nil.
func (e *Element) Child(name string) *Element {
	if all := e.All(name); len(all) > 0 {
		return all[0]
	}
	return nil
}

// Walk visits e and its descendants in the order of the file. It skips the children of an element for which visit returns false.
func (e *Element) Walk(visit func(*Element) bool) {
	if visit(e) {
		for _, c := range e.Children {
			c.Walk(visit)
		}
	}
}

// Decode converts a file to UTF-8 without a byte order mark. It accepts UTF-8, UTF-16 with a byte order mark, and Latin-1.
func Decode(text []byte) []byte {
	if b, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), text); err == nil {
		text = b
	}
	if !utf8.Valid(text) {
		text, _ = charmap.ISO8859_1.NewDecoder().Bytes(text) // every byte is valid in Latin-1
	}
	return text
}

// IsXML reports whether a decoded file starts like an XML document.
func IsXML(text []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(text), []byte("<")) }

// Read parses a decoded CIB, or its configuration section. The status element is returned without its content.
func Read(text []byte) (*Element, error) {
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	var root, open *Element
	depth, count := 0, 0
	for {
		line, _ := d.InputPos()
		token, err := d.Token()
		switch t := token.(type) {
		case xml.StartElement:
			e := &Element{Name: t.Name.Local, Line: line, Parent: open}
			if count++; count > MaxElements || depth == maxDepth || len(t.Attr) > maxAttrs {
				return nil, fmt.Errorf("line %d: a CIB can have at most %d elements, %d levels, and %d attributes in one element", line, MaxElements, maxDepth, maxAttrs)
			}
			for _, a := range t.Attr {
				name := strings.TrimPrefix(a.Name.Space+":"+a.Name.Local, ":")
				if slices.ContainsFunc(e.Attrs, func(b Attr) bool { return b.Name == name }) {
					return nil, fmt.Errorf("line %d: an attribute occurs twice", line)
				}
				e.Attrs = append(e.Attrs, Attr{Name: name, Value: a.Value})
			}
			switch {
			case open != nil:
				open.Children = append(open.Children, e)
			case root != nil:
				return nil, fmt.Errorf("line %d: a second XML document starts here", line)
			default:
				root = e
			}
			if e.Name == "status" && open == root {
				err = d.Skip()
			} else {
				open, depth = e, depth+1
			}
		case xml.EndElement:
			open, depth = open.Parent, depth-1
		case xml.CharData:
			if open != nil && len(bytes.TrimSpace(t)) > 0 {
				open.HasText = true
			}
		}
		switch {
		case err == io.EOF && (root == nil || root.Name != "configuration" && (root.Name != "cib" || root.Child("configuration") == nil)):
			return nil, errors.New("it is not a complete CIB, because it has no configuration section")
		case err == io.EOF:
			return root, nil
		case err != nil:
			line, column := d.InputPos()
			return nil, fmt.Errorf("line %d, column %d: the XML is malformed or incomplete", line, column)
		}
	}
}
