// Package web is the console: pages that show clusters in a browser, and give orders.
//
// It is a client of the daemons and nothing else. It runs in a process of its own without privileges, asks through internal/api like every command, and keeps
// no state that matters: whoever ends it loses sessions. Browsers, logins and TLS never come near the loop that renews leases.
//
// One feed for each cluster asks for its status and follows its events; all browsers look at what it has. A page is made by the server from these answers, with
// the words of internal/admin/ui, and sent again when it has changed. A browser that gets no tick for three seconds turns the page grey and takes the buttons away, and
// so does the server when a cluster does not answer: what is old is never shown as if it were true.
//
// What keeps others out: only known names of the host are answered, requests of other origins that could change something are refused, a session begins with a
// code that works once or with OpenID Connect (package sso), nothing is changed by a GET, and pages may load nothing but what is in this binary. Text of users is
// escaped by html/template; no other way leads to a page. Headers that a proxy adds are never trusted.
package web
