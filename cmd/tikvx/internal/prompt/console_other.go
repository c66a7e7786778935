//go:build !windows

package prompt

import "io"

// enableEscapes does nothing, since only consoles of Windows have a mode without escape sequences.
func enableEscapes(io.Writer) (restore func()) { return func() {} }
