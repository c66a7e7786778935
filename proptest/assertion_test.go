package proptest

import (
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/app"
)

// checkAssert checks an AssertExists or AssertAbsent call. The commit verifies assertions, so the call itself fails
// only if it contradicts an earlier assertion or insert.
func (tx *txnModel) checkAssert(r *result) string {
	k, exists := r.step.args[0], r.step.verb == "assert-exists"
	before, asserted := tx.assertions[k]
	misused := asserted && before != exists || exists && tx.writes[k].inserted
	if misused != errors.Is(r.err, app.ErrMisuse) || !misused && r.err != nil {
		return fmt.Sprintf("%v; the assertion excludes others: %v", r.err, misused)
	}
	if !misused {
		tx.assertions[k] = exists
	}
	return ""
}

// violatedAssertion describes an assertion that does not hold in data. It returns "" if all assertions hold.
func (tx *txnModel) violatedAssertion(data map[string]string) string {
	for k, exists := range tx.assertions {
		if _, found := data[k]; found != exists {
			return fmt.Sprintf("%q was asserted to exist: %v", k, exists)
		}
	}
	return ""
}

// assertionMayFail reports whether an assertion was false when the transaction locked the key or, for an unlocked key,
// at start_ts. If the read timestamp has advanced, the commit locks the key itself, so any assertion may fail.
func (ck *checker) assertionMayFail(tx *txnModel) bool {
	for k, exists := range tx.assertions {
		at := tx.start
		v, locked := tx.locks[k]
		if locked {
			at = max(at, v.at)
		}
		if _, found := ck.history.at(at)[k]; found != exists || !locked && tx.readTS > tx.start {
			return true
		}
	}
	return false
}
