//go:build !(amd64 || arm64) || !gc || purego || go1.28

package simtest

// bubbleSize returns 0 for an unknown number of goroutines, so that stack traces find those that a run has left.
func bubbleSize() int { return 0 }
