// Package faults holds declarations that compile only on some platforms.
package faults

import "syscall"

// Wide does not fit into an int of 32 bits.
const Wide int = 1 << 40

// Stop is a signal that Windows does not have.
const Stop = syscall.SIGSTOP
