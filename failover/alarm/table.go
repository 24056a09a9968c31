package alarm

var (
	all    []*Kind
	byCode = map[string]*Kind{} // without variants
)

func declare(k Kind) *Kind {
	if byCode[k.Code] != nil {
		panic("alarm: the code " + k.Code + " is declared twice")
	}
	all, byCode[k.Code] = append(all, &k), &k
	return &k
}

// variant declares another text and remedy for the code of k.
func variant(k *Kind, text, remedy string) *Kind {
	other := *k
	other.Text, other.Remedy = text, remedy
	all = append(all, &other)
	return &other
}

// All returns all alarms, including their variants.
func All() []*Kind { return all }

// OfMember reports whether the object of this code is a member. Several nodes can then raise the same alarm, each with
// its own measurements.
func OfMember(code string) bool {
	k := byCode[code]
	return k != nil && k.Ends == WithMember
}

// PartOf returns the part of an alarm code. An unknown code, such as one of a newer version, is Unrelated.
func PartOf(code string) Part {
	if k := byCode[code]; k != nil {
		return k.Part
	}
	return Unrelated
}

// Section is a heading in docs/reference/alarms.md.
type Section string

const (
	ClusterSection Section = "Cluster and members"
	HealthSection  Section = "Member health"
	DaemonSection  Section = "The local daemon"
	ServiceSection Section = "Services"
	VolumeSection  Section = "Volumes and memory regions"
	FenceSection   Section = "Fence agents and shared disks"
	SiteSection    Section = "Two sites"
	ArchiveSection Section = "Restore points"
	JobSection     Section = "Drills and backups"
)

// Sections lists the sections in the order of the page.
var Sections = []Section{ClusterSection, HealthSection, DaemonSection, ServiceSection, VolumeSection, FenceSection,
	SiteSection, ArchiveSection, JobSection}

// Kinds returns the alarms of the section in the order of their declarations, without variants.
func (s Section) Kinds() (kinds []*Kind) {
	for _, k := range all {
		if k.Section == s && byCode[k.Code] == k {
			kinds = append(kinds, k)
		}
	}
	return kinds
}
