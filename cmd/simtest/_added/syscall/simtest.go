//go:build unix

package syscall

import "runtime"

// SimDescriptor is the descriptor of every simulated connection.
const SimDescriptor = -2

// simReader returns the function that serves a Read within a raw read of a simulated connection, or nil.
func simReader(fd int) func([]byte) (int, error) {
	if fd != SimDescriptor {
		return nil
	}
	return runtime.SimRawReader()
}
