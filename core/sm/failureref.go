package sm

// FailureRef holds a [Failure] outside of a machine. A failure is large and rare, and a commit has a dozen children
// that can fail: with references a commit that succeeds clears and touches much less memory. The failure is never
// changed, so that copies of a reference and clones of a machine share it. The zero FailureRef is no failure.
type FailureRef struct {
	failure *Failure `fp:"shared"`
}

// Refer returns a reference to a copy of f. It allocates only if f is a failure.
func Refer(f Failure) FailureRef {
	if !f.Failed() {
		return FailureRef{}
	}
	kept := f // the parameter stays on the stack
	return FailureRef{&kept}
}

// Failed reports whether there is a failure.
func (r FailureRef) Failed() bool { return r.failure != nil }

// Get returns a copy of the failure; the zero failure if there is none.
func (r FailureRef) Get() Failure {
	if r.failure == nil {
		return Failure{}
	}
	return *r.failure
}

// OrNil returns the failure, which must not be changed; nil if there is none.
func (r FailureRef) OrNil() *Failure { return r.failure }

// OrZero is OrNil, but returns the zero failure if there is none.
func (r FailureRef) OrZero() *Failure {
	if r.failure == nil {
		return &Failure{}
	}
	return r.failure
}

// Fingerprint implements part of [Machine].
func (r FailureRef) Fingerprint(x *Hash) {
	x.Bool(r.Failed())
	if r.Failed() {
		r.failure.Fingerprint(x)
	}
}
