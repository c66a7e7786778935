package testing

import _ "unsafe" // for go:linkname

// The runtime reads this variable, so that only a test can start.
//
//go:linkname testBinary
