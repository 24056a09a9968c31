package api

// CertStatus says until when each certificate is valid.
type CertStatus struct {
	Members     List[Cert]   `json:"members"`
	AuthorityTo Time         `json:"authority_until"`
	Fingerprint string       `json:"ca_fingerprint"`
	Next        List[string] `json:"next"`
}

// Cert is a member's certificate, as the log knows it.
type Cert struct {
	Member string `json:"member"`
	Role   string `json:"role"`
	State  string `json:"state"` // ok, due: it is being renewed or its member is away, expired, unknown
	Serial string `json:"serial"`
	Until  Time   `json:"until"`
	Renews Time   `json:"renews"` // when its member renews it by itself
	LeftMs Millis `json:"left_ms"`
}

// CertRequest renews the certificate of a member, or of all.
type CertRequest struct {
	Order
	Member string `json:"member" doc:"Member name. If empty, all members."`
}
