package selinux

import "testing"

// A label becomes part of the mount options, so nothing else may pass.
func TestOnlyLabelsAreAccepted(t *testing.T) {
	for text, want := range map[string]string{
		"system_u:object_r:postgresql_db_t:s0\n":          "system_u:object_r:postgresql_db_t:s0",
		"system_u:object_r:container_file_t:s0:c1,c2\x00": "system_u:object_r:container_file_t:s0:c1,c2",
		"system_u:object_r:var_t":                         "system_u:object_r:var_t",
		"<<none>>\n":                                      "",
		"":                                                "",
		`u:r:t:s0",suid,"`:                                "",
		"warning\nu:r:t:s0\n":                             "",
	} {
		if got := parse([]byte(text)); got != want {
			t.Errorf("parse(%q) = %q, want %q", text, got, want)
		}
	}
}
