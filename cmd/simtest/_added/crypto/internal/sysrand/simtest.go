package sysrand

import _ "unsafe" // for go:linkname

//go:linkname simRead
//go:noescape
func simRead(b []byte) bool
