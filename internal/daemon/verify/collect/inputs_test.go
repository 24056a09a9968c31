package collect

import (
	"context"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func TestTheFilesThatAStartNeedsAreWatched(t *testing.T) {
	for _, name := range []string{"opt/script", "opt/interpreter", "opt/libapp.so", "opt/license", "opt", "opt/unrelated", "home", "sockets", "sites"} {
		b := newBed(t)
		for _, file := range []string{"interpreter", "libapp.so", "license"} {
			b.file("opt/"+file, "")
		}
		b.file("opt/script", "#!"+b.dir+"/opt/interpreter\n")
		b.sv.Processes = []cluster.ProcessSpec{{Name: "script", Start: []string{b.dir + "/opt/script"}}, {Name: "elf", Start: []string{"/bin/true"}}}
		for _, dir := range []string{"home", "sockets", "sites"} {
			b.file(dir+"/.keep", "")
		}
		b.file("pg/postgresql.conf", "unix_socket_directories = '"+b.dir+"/sockets'\n")
		b.file("nginx.conf", "include "+b.dir+"/sites/*.conf;\n")
		b.sv.Processes = append(b.sv.Processes, cluster.ProcessSpec{Name: "db", Dir: b.dir + "/home", Start: []string{"/opt/postgres", "-D", b.dir + "/pg"}},
			cluster.ProcessSpec{Name: "web", Start: []string{"/opt/nginx", "-c", b.dir + "/nginx.conf"}})
		b.sv.Verifies = []cluster.VerifySpec{{Name: "license", On: "standby", Exec: []string{"/bin/test", "-r", b.dir + "/opt/license"}}}
		b.b.Run = func(context.Context, Command) (verify.Exit, error) {
			return verify.Exit{Output: "\tlibapp.so => " + b.dir + "/opt/libapp.so (0x7f00)\n"}, nil
		}
		node := b.b.Collect(t.Context(), Request{Spec: b.f.Spec, Services: []Service{{Spec: b.sv, AllBlocks: true}}, BeforeMove: true, Recheck: true})
		b.file("opt/unrelated", "")
		b.chmod(name, 0o711)
		if got := new(Machine).Changed(node.Services[b.sv.Name].Inputs); got != (name != "opt/unrelated") {
			t.Errorf("after a change of %s, Changed returns %v", name, got)
		}
	}
}
