package crm

import "slices"

// applyModgroups folds each modgroup command of a session into the statement of its group, because crmsh accepts none in a file.
func applyModgroups(all []statement) (out []statement) {
	groups := map[string]int{} // indexes in out
	for _, s := range all {
		if s.words[0] == "group" && len(s.words) > 2 {
			groups[s.id()] = len(out)
		}
		if s.words[0] == "modgroup" && s.problem == "" {
			if i, ok := groups[s.id()]; ok && len(s.words) > 2 && out[i].modifyGroup(s.words[2:]) {
				continue
			}
			s.problem = "changes a group or a member that no earlier line defines, or is incomplete. Write the members into the statement of the group"
		}
		out = append(out, s)
	}
	return out
}

// modifyGroup applies "add ID [after|before ID]" or "remove ID" to a group statement, and reports whether that was possible.
func (s *statement) modifyGroup(args []string) bool {
	end := 2
	for end < len(s.words) && s.isMember(end) {
		end++
	}
	if len(args) != 2 && len(args) != 4 {
		return false
	}
	// The last argument is a member, unless a new one is appended.
	at := slices.Index(s.words[2:end], args[len(args)-1]) + 2
	switch known := at >= 2; {
	case len(args) == 2 && args[0] == "remove" && known:
		s.words = slices.Delete(s.words, at, at+1)
	case args[0] != "add" || slices.Contains(s.words[2:end], args[1]) || !plainID.MatchString(args[1]):
		return false
	case len(args) == 2:
		s.words = slices.Insert(s.words, end, args[1])
	case args[2] == "before" && known:
		s.words = slices.Insert(s.words, at, args[1])
	case args[2] == "after" && known:
		s.words = slices.Insert(s.words, at+1, args[1])
	default:
		return false
	}
	return true
}

// isMember reports whether a word of a group statement is a member, given that the words before it are.
func (s statement) isMember(i int) bool {
	return plainID.MatchString(s.words[i]) && s.words[i] != "meta" && s.words[i] != "params"
}
