package web

import "net/http"

// root returns the path below which a browser reaches the console: "" or, for example, "/hanode".
func (s *Server) root(*http.Request) string { return "" }
