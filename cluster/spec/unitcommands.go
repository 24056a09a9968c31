package spec

// UnitStartCommands returns the command lines with which a unit starts: those of ExecStartPre, ExecStart and ExecStartPost.
// texts are the unit file and its drop-ins.
func UnitStartCommands(name string, texts []string) (out [][]string) {
	c, err := newConverter(name, unitFiles(name, texts), UnitHost{})
	if err != nil {
		return nil
	}
	for _, key := range []string{"ExecStartPre", "ExecStart", "ExecStartPost"} {
		for _, u := range c.commands(key) {
			out = append(out, u.argv)
		}
	}
	return out
}
