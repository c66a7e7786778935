package sm

// FailureRef stores a [Failure] out of line. A Failure is large and rare, and a commit has a dozen child machines that
// can fail, so references let a successful commit clear and touch much less memory. The Failure is immutable, so copies
// of a reference and clones of a machine share it. The zero FailureRef means no failure.
type FailureRef struct {
	failure *Failure `fp:"shared"`
}

// Refer returns a reference to a copy of f. It allocates only if f is a failure.
func Refer(f Failure) FailureRef {
	if !f.Failed() {
		return FailureRef{}
	}
	kept := f // copying here keeps the parameter from escaping to the heap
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
