// Package rules has no code. Its tests enforce the project's conventions: allowed imports, pinned library versions, package
// comments, file sizes, and the consistency of the manual with the code.
package rules
