package kernel

import (
	"fmt"
	"time"
)

// Hash returns the running hash of the run. Runs with equal hashes had the same events.
func (k *Kernel) Hash() *Digest { return &k.hash }

// Note adds a record with the current time to the hash and the trace.
func (k *Kernel) Note(n Note, a, b, c uint64) {
	hash := k.hash.mix(uint64(n)<<56 ^ uint64(k.now))
	k.hash = hash.mix(a ^ b<<20 ^ b>>44).mix(c)
	if k.Trace != nil {
		k.traceNote(n, a, b, c)
	}
}

func (k *Kernel) traceNote(n Note, a, b, c uint64) {
	if text := k.Describe(n, a, b, c); text != "" {
		k.Printf("%s", text)
	}
}

// Printf writes a line to the trace, if tracing is on. Callers check Trace first if the arguments are expensive.
func (k *Kernel) Printf(format string, args ...any) {
	if k.Trace == nil {
		return
	}
	fmt.Fprintf(k.Trace, "t=%-12s ", time.Duration(k.now).Round(time.Microsecond))
	fmt.Fprintf(k.Trace, format, args...)
	fmt.Fprintln(k.Trace)
}
