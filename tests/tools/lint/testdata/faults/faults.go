// Package faults holds one violation of each check that the linters must enforce.
package faults

// Kind is an enum; numKinds counts its constants and need not be listed.
type Kind uint8

// The kinds.
const (
	A Kind = iota
	B
	C
	numKinds
)

// Count is the number of kinds.
const Count = int(numKinds)

// Missing lists two of three kinds and has no default.
func Missing(k Kind) int {
	switch k {
	case A:
		return 1
	case B:
		return 2
	}
	return 3
}

// Defaulted lists one kind and leaves the other two to a default case.
func Defaulted(k Kind) int {
	switch k {
	case A:
		return 1
	default:
		return 2
	}
}

// Complete lists all kinds, so it must not be reported.
func Complete(k Kind) int {
	switch k {
	case A, B:
		return 1
	case C:
		return 2
	}
	return 3
}

func unused() {}
