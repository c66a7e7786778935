package maps

import (
	"internal/abi"
	_ "unsafe" // for go:linkname
)

//go:linkname simOffset
func simOffset(t *abi.Type, size uint64) uint64
