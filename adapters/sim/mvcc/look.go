package mvcc

// Lock returns the lock on a transactional key, or nil. The caller must not retain or modify it.
func (e *Engine) Lock(key []byte) *Lock {
	at := e.keys.get(key)
	if at == nil {
		return nil
	}
	return at.value.lock
}
