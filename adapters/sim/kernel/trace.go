package kernel

import (
	"fmt"
	"time"
)

// Hash returns the running hash over everything that happened. Two runs with equal hashes were the same run.
func (k *Kernel) Hash() *Digest { return &k.hash }

// Note adds to the hash, and to the trace, what happens now.
func (k *Kernel) Note(n Note, a, b, c uint64) {
	hash := k.hash.with(uint64(n)<<56 ^ uint64(k.now))
	k.hash = hash.with(a ^ b<<20 ^ b>>44).with(c)
	if k.Trace != nil {
		k.traceNote(n, a, b, c)
	}
}

func (k *Kernel) traceNote(n Note, a, b, c uint64) {
	if text := k.Describe(n, a, b, c); text != "" {
		k.Printf("%s", text)
	}
}

// Printf writes a line of the trace. Callers check that there is one when arguments cost something.
func (k *Kernel) Printf(format string, args ...any) {
	if k.Trace == nil {
		return
	}
	fmt.Fprintf(k.Trace, "t=%-12s ", time.Duration(k.now).Round(time.Microsecond))
	fmt.Fprintf(k.Trace, format, args...)
	fmt.Fprintln(k.Trace)
}
