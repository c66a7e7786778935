// Package sentinel makes the module's exported error values.
package sentinel

// New is like errors.New, but the error's type belongs to this module. tikvx recognizes such types in a context's
// cause, so that a cancelled call does not match the error of another call.
func New(text string) error { return (*sentinel)(&text) }

type sentinel string

// Error implements error.
func (s *sentinel) Error() string { return string(*s) }
