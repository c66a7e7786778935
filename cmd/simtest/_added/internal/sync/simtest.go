package sync

import _ "unsafe" // for go:linkname

//go:linkname simOrder
func simOrder() uint64
