package message

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Request is a reusable buffer for a request in flight. The network only borrows a submitted request, so it copies the
// request here. The buffer has a field for each frequent command, to avoid allocations.
type Request struct {
	// The fields for the most frequent requests come first, so that these requests touch few cache lines.
	memory    []byte
	keys      [][]byte
	mutations []ports.Mutation
	get       ports.GetRequest
	commit    ports.CommitRequest
	prewrite  ports.PrewriteRequest

	batchGet  ports.BatchGetRequest
	scan      ports.ScanRequest
	rollback  ports.BatchRollbackRequest
	status    ports.CheckTxnStatusRequest
	resolve   ports.ResolveLockRequest
	raw       rawRequests
	pairs     []ports.KV
	resolved  []ports.Timestamp
	committed []ports.Timestamp
}

type rawRequests struct {
	get      ports.RawGetRequest
	batchGet ports.RawBatchGetRequest
	put      ports.RawPutRequest
	batchPut ports.RawBatchPutRequest
	delete   ports.RawDeleteRequest
	scan     ports.RawScanRequest
	swap     ports.RawCompareAndSwapRequest
}

// copyBytes copies b into the buffer. It returns nil for nil.
func (c *Request) copyBytes(b []byte) []byte {
	if b == nil {
		return nil
	}
	start := len(c.memory)
	c.memory = append(c.memory, b...)
	return c.memory[start:len(c.memory):len(c.memory)]
}

func (c *Request) copyKeys(keys [][]byte) [][]byte {
	if keys == nil {
		return nil
	}
	c.keys = c.keys[:0]
	for _, k := range keys {
		c.keys = append(c.keys, c.copyBytes(k))
	}
	return c.keys
}

func (c *Request) copyMutations(list []ports.Mutation) []ports.Mutation {
	if list == nil {
		return nil
	}
	c.mutations = append(c.mutations[:0], list...)
	for i := range c.mutations {
		m := &c.mutations[i]
		m.Key, m.Value = c.copyBytes(m.Key), c.copyBytes(m.Value)
	}
	return c.mutations
}

func (c *Request) copyPairs(list []ports.KV) []ports.KV {
	if list == nil {
		return nil
	}
	c.pairs = c.pairs[:0]
	for _, p := range list {
		c.pairs = append(c.pairs, ports.KV{Key: c.copyBytes(p.Key), Value: c.copyBytes(p.Value), TTL: p.TTL})
	}
	return c.pairs
}

// Size returns the total size of the request's keys and values in bytes.
func (c *Request) Size() int { return len(c.memory) }

// Header returns a deep copy of hdr.
func (c *Request) Header(hdr *ports.Header) ports.Header {
	h := *hdr
	c.resolved = append(c.resolved[:0], hdr.ResolvedLocks...)
	c.committed = append(c.committed[:0], hdr.CommittedLocks...)
	h.ResolvedLocks, h.CommittedLocks = c.resolved, c.committed
	h.ResourceGroupTag = slices.Clone(hdr.ResourceGroupTag)
	if hdr.IDs != nil {
		ids := *hdr.IDs
		h.IDs = &ids
	}
	return h
}

// SetHeader stores a deep copy of hdr in dst. A header without lists, which is the common case, needs only one struct
// copy.
func (c *Request) SetHeader(dst, hdr *ports.Header) {
	if len(hdr.ResolvedLocks) > 0 || len(hdr.CommittedLocks) > 0 || hdr.ResourceGroupTag != nil || hdr.IDs != nil {
		*dst = c.Header(hdr)
		return
	}
	*dst = *hdr
	dst.ResolvedLocks, dst.CommittedLocks = nil, nil
}

// Set copies a request into the buffer and returns the copy. It returns nil if req is nil.
func (c *Request) Set(req ports.Request) ports.Request {
	c.memory = c.memory[:0]
	switch r := req.(type) {
	case *ports.GetRequest:
		c.get = *r
		c.get.Key = c.copyBytes(r.Key)
		return &c.get
	case *ports.PrewriteRequest:
		return c.setPrewrite(r)
	case *ports.CommitRequest:
		c.commit = *r
		c.commit.Primary, c.commit.Keys = c.copyBytes(r.Primary), c.copyKeys(r.Keys)
		return &c.commit
	}
	return c.setOther(req)
}

func (c *Request) setPrewrite(r *ports.PrewriteRequest) *ports.PrewriteRequest {
	q := &c.prewrite
	*q = *r
	q.Primary, q.Mutations = c.copyBytes(r.Primary), c.copyMutations(r.Mutations)
	if r.Secondaries != nil || r.Actions != nil || r.Constraints != nil {
		q.Secondaries = c.copyKeys(r.Secondaries)
		q.Actions, q.Constraints = slices.Clone(r.Actions), slices.Clone(r.Constraints)
	}
	return q
}

func (c *Request) setOther(req ports.Request) ports.Request {
	switch r := req.(type) {
	case *ports.BatchGetRequest:
		copyInto(c, &c.batchGet, r).Keys = c.copyKeys(r.Keys)
		return &c.batchGet
	case *ports.ScanRequest:
		return copyInto(c, &c.scan, r, &c.scan.Range.Start, &c.scan.Range.End)
	case *ports.BatchRollbackRequest:
		copyInto(c, &c.rollback, r).Keys = c.copyKeys(r.Keys)
		return &c.rollback
	case *ports.CheckTxnStatusRequest:
		return copyInto(c, &c.status, r, &c.status.Primary)
	case *ports.ResolveLockRequest:
		q := copyInto(c, &c.resolve, r)
		q.Keys, q.Txns = c.copyKeys(r.Keys), slices.Clone(r.Txns)
		return q
	}
	return c.setRaw(req)
}

func (c *Request) setRaw(req ports.Request) ports.Request {
	raw := &c.raw
	switch r := req.(type) {
	case *ports.RawGetRequest:
		return copyInto(c, &raw.get, r, &raw.get.Key)
	case *ports.RawBatchGetRequest:
		copyInto(c, &raw.batchGet, r).Keys = c.copyKeys(r.Keys)
		return &raw.batchGet
	case *ports.RawPutRequest:
		return copyInto(c, &raw.put, r, &raw.put.Key, &raw.put.Value)
	case *ports.RawBatchPutRequest:
		copyInto(c, &raw.batchPut, r).Pairs = c.copyPairs(r.Pairs)
		return &raw.batchPut
	case *ports.RawDeleteRequest:
		return copyInto(c, &raw.delete, r, &raw.delete.Key)
	case *ports.RawScanRequest:
		return copyInto(c, &raw.scan, r, &raw.scan.Range.Start, &raw.scan.Range.End)
	case *ports.RawCompareAndSwapRequest:
		return copyInto(c, &raw.swap, r, &raw.swap.Key, &raw.swap.Value, &raw.swap.Previous)
	}
	return copyRare(req)
}

// copyInto copies r to dst, and then replaces each of the given fields of dst with a copy in the buffer.
func copyInto[R any](c *Request, dst, r *R, fields ...*[]byte) *R {
	*dst = *r
	for _, f := range fields {
		*f = c.copyBytes(*f)
	}
	return dst
}
