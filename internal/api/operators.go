package api

// RemoteOperator is one of them.
type RemoteOperator struct {
	Name  string `json:"name"`
	Role  string `json:"role"` // read, operate, admin
	Until Time   `json:"until"`
	By    string `json:"by"` // who let it in
}

// OperatorRequest is about one remote operator.
type OperatorRequest struct {
	Order
	Name string `json:"name" doc:"Operator name."`
	Role string `json:"role" doc:"Create only: 'read', 'operate' or 'admin'."`
}

// Pass is a new operator's file. It is a secret.
type Pass struct {
	Name  string       `json:"name"`
	Role  string       `json:"role"`
	Until Time         `json:"until"`
	File  string       `json:"file"` // its content
	Next  List[string] `json:"next"`
}
