// Package faults holds what only some platforms take.
package faults

import "syscall"

// Wide does not fit into an int of 32 bits.
const Wide int = 1 << 40

// Stop is what Windows does not have.
const Stop = syscall.SIGSTOP
