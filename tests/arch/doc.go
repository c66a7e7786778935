// Package arch enforces the repository's architecture: imports follow the layer table, core is pure, there is no
// mutable global state, the public API exposes no foreign types, the library prints nothing, enumerations print their
// names, the client starts its goroutines through the driver, functions, lines and names stay within limits, no name is
// deprecated, only listed packages are importable, and internal has only what several top-level folders share.
// docs/internals/design.md gives the reasons. A further test checks that the overviews, in that page and in the root
// package's comment, name the public packages.
//
// A rule is a function that returns the violations in a type-checked package. To add one, list it in [rules] and add a
// fixture to testdata with code that it rejects and code that it accepts. Each fixture is a small source tree. A line
// with a comment `want "…"` must cause that violation, and all other lines must cause none.
package arch
