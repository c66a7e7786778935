package pessimistic

// Advance starts to move the read timestamp to a new timestamp from PD, which the call returns. The transaction then
// counts as not having read. Its locks and their versions stay. A call that fails changes nothing.
func (s *Session) Advance() Action {
	if s.statement.running {
		return Action{End: End{
			Verdict: Misuse, Argument: "transaction", Text: "Advance in a Statement is not allowed; call it between statements",
		}}
	}
	return s.begin(call{stage: advancing})
}

// advanceReadTS moves the read timestamp to the call's timestamp, and discards every record of an unlocked read.
func (s *Session) advanceReadTS() (Action, bool) {
	c := &s.call
	if c.ts == 0 {
		return Action{Kind: GetTS}, true
	}
	if s.failIfLocksExpire() {
		return Action{}, false
	}
	s.setReadTS(c.ts)
	s.hasRead, s.statementReads, c.stage = false, nil, finishing
	s.advancedTS = c.ts
	for _, key := range s.locks.seenUnlocked {
		s.locks.find(key).seenTS = 0
	}
	s.locks.seenUnlocked = nil
	return Action{}, false
}
