package spec

import (
	"strings"
	"testing"
)

func TestAFolderIsReadAsOneSpecWhoseLinesKeepTheirPlace(t *testing.T) {
	f, err := Join([]Part{{"10.hcl", []byte("\ufeff# first\r\nservice \"a\" {\r\n  nodes = [\"a\"]\r\n}")}, {"20.hcl", nil}, {"30.hcl", []byte("service \"b\" {\n  nodes = 1\n}\n")}})
	if err != nil {
		t.Fatal(err)
	}
	_, ds := Parse("ha.d", f.Text)
	if len(ds) != 1 {
		t.Fatalf("%v", ds)
	}
	if file, line := f.Place(ds[0].Line); file != "30.hcl" || line != 2 {
		t.Errorf("%v stands in %s:%d", ds, file, line)
	}
	if file, line := f.Place(4); file != "10.hcl" || line != 4 {
		t.Errorf("line 4 stands in %s:%d", file, line)
	}
	if _, err := Join([]Part{{"10.hcl", []byte("# good\n")}, {"20.hcl", []byte("\xff\xfes\x00e\x00")}}); err == nil || !strings.Contains(err.Error(), "20.hcl: the file is encoded as UTF-16") {
		t.Errorf("%v", err)
	}
}

func TestANewServiceIsWrittenSoThatItMeansWhatWasTyped(t *testing.T) {
	s := NewService{Name: "web", Nodes: []string{"a", "b"}, VIPs: []string{"10.0.0.50/24"}, Device: "eth1", Command: []string{"/bin/sh", "-c", `echo "${HOME}" %{x} \n`}, User: "nobody", Port: 80}
	text := s.With("# mine\n\n\n")
	got, ds := Parse("f", []byte(text))
	if len(ds) > 0 {
		t.Fatalf("%v\n%s", ds, text)
	}
	sv := got.Services[0]
	if p := sv.Processes[0]; p.Start[2] != s.Command[2] || p.User != "nobody" || sv.VIPs[0].Interface != "eth1" || len(sv.Checks) != 1 {
		t.Errorf("%+v\n%s", sv, text)
	}
	if !strings.HasPrefix(text, "# mine\n\nservice \"web\" {\n  nodes = [\"a\", \"b\"]\n\n  vip") || string(Format([]byte(text))) != text {
		t.Errorf("%s", text)
	}
	if text := (NewService{Name: "bare", Nodes: []string{"a"}}).With(""); text != "service \"bare\" {\n  nodes = [\"a\"]\n}\n" {
		t.Errorf("%s", text)
	}
}
