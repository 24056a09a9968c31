package spec

import (
	"fmt"
	"reflect"
	"testing"
)

func TestTheFastPresetChangesOnlyDefaults(t *testing.T) {
	const page = `http = "http://127.0.0.1/"` + "\n"
	for _, c := range []struct{ detection, keys, want string }{
		{"fast", page, "100ms 150ms 2"},
		{"normal", page, "1s 1s 3"},
		{"fast", page + `timeout = "2s"`, "100ms 2s 2"},
		{"fast", page + "every = \"1s\"\ntimeout = \"1s\"\nfailures = 3", "1s 1s 3"},
		{"fast", page + `for = "5s"`, "100ms 150ms 3"},
		{"fast", `exec = ["/bin/true"]`, "1s 1s 3"},
	} {
		s := mustParse(t, fmt.Sprintf("service \"web\" {\nnodes = [\"a\", \"b\"]\ncheck \"c\" {\n%s\n}\ndetection = %q\n}\n", c.keys, c.detection))
		k := s.Services[0].Checks[0]
		if got := fmt.Sprint(k.Every, k.Timeout, k.Failures); got != c.want {
			t.Errorf("%s with %s: %s, want %s", c.detection, c.keys, got, c.want)
		}
		if again := mustParse(t, string(Render(s))); !reflect.DeepEqual(again, s) {
			t.Errorf("rendering changes the spec:\n%s", Render(s))
		}
	}
}
