package main

import (
	"os"
	"runtime/pprof"
)

// startProfile writes a CPU profile to path until stop is called. It does nothing if path is empty.
func startProfile(path string) (stop func(), err error) {
	if path == "" {
		return func() {}, nil
	}
	file, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return nil, err
	}
	return func() {
		pprof.StopCPUProfile()
		_ = file.Close() // a write error shows when the profile is read
	}, nil
}
