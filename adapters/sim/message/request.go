package message

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Request holds a request while it travels: requests are borrowed, so whatever is sent is copied. One copy has room
// for each hot kind, so that its memory can be used again.
type Request struct {
	// What the most frequent requests need comes first, so that they touch few lines of the cache.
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

// bytes copies b; nil stays nil.
func (c *Request) bytes(b []byte) []byte {
	if b == nil {
		return nil
	}
	start := len(c.memory)
	c.memory = append(c.memory, b...)
	return c.memory[start:len(c.memory):len(c.memory)]
}

func (c *Request) list(keys [][]byte) [][]byte {
	if keys == nil {
		return nil
	}
	c.keys = c.keys[:0]
	for _, k := range keys {
		c.keys = append(c.keys, c.bytes(k))
	}
	return c.keys
}

func (c *Request) mutationList(list []ports.Mutation) []ports.Mutation {
	if list == nil {
		return nil
	}
	c.mutations = append(c.mutations[:0], list...)
	for i := range c.mutations {
		m := &c.mutations[i]
		m.Key, m.Value = c.bytes(m.Key), c.bytes(m.Value)
	}
	return c.mutations
}

func (c *Request) pairList(list []ports.KV) []ports.KV {
	if list == nil {
		return nil
	}
	c.pairs = c.pairs[:0]
	for _, p := range list {
		c.pairs = append(c.pairs, ports.KV{Key: c.bytes(p.Key), Value: c.bytes(p.Value), TTL: p.TTL})
	}
	return c.pairs
}

// Size returns how many bytes of keys and values the request has.
func (c *Request) Size() int { return len(c.memory) }

// Header copies a header.
func (c *Request) Header(hdr *ports.Header) ports.Header {
	h := *hdr
	c.resolved = append(c.resolved[:0], hdr.ResolvedLocks...)
	c.committed = append(c.committed[:0], hdr.CommittedLocks...)
	h.ResolvedLocks, h.CommittedLocks = c.resolved, c.committed
	h.ResourceGroupTag = slices.Clone(hdr.ResourceGroupTag)
	return h
}

// SetHeader copies a header into a place. Most headers have no lists, and are copied once only.
func (c *Request) SetHeader(place, hdr *ports.Header) {
	if len(hdr.ResolvedLocks) > 0 || len(hdr.CommittedLocks) > 0 || hdr.ResourceGroupTag != nil {
		*place = c.Header(hdr)
		return
	}
	*place = *hdr
	place.ResolvedLocks, place.CommittedLocks = nil, nil
}

// Set copies a request and returns the copy, nil for one that is none of ports.
func (c *Request) Set(req ports.Request) ports.Request {
	c.memory = c.memory[:0]
	switch r := req.(type) {
	case *ports.GetRequest:
		c.get = *r
		c.get.Key = c.bytes(r.Key)
		return &c.get
	case *ports.PrewriteRequest:
		return c.setPrewrite(r)
	case *ports.CommitRequest:
		c.commit = *r
		c.commit.Primary, c.commit.Keys = c.bytes(r.Primary), c.list(r.Keys)
		return &c.commit
	}
	return c.setOther(req)
}

func (c *Request) setPrewrite(r *ports.PrewriteRequest) *ports.PrewriteRequest {
	q := &c.prewrite
	*q = *r
	q.Primary, q.Mutations = c.bytes(r.Primary), c.mutationList(r.Mutations)
	if r.Secondaries != nil || r.Actions != nil || r.Constraints != nil {
		q.Secondaries = c.list(r.Secondaries)
		q.Actions, q.Constraints = slices.Clone(r.Actions), slices.Clone(r.Constraints)
	}
	return q
}

func (c *Request) setOther(req ports.Request) ports.Request {
	switch r := req.(type) {
	case *ports.BatchGetRequest:
		put(c, &c.batchGet, r).Keys = c.list(r.Keys)
		return &c.batchGet
	case *ports.ScanRequest:
		return put(c, &c.scan, r, &c.scan.Range.Start, &c.scan.Range.End)
	case *ports.BatchRollbackRequest:
		put(c, &c.rollback, r).Keys = c.list(r.Keys)
		return &c.rollback
	case *ports.CheckTxnStatusRequest:
		return put(c, &c.status, r, &c.status.Primary)
	case *ports.ResolveLockRequest:
		q := put(c, &c.resolve, r)
		q.Keys, q.Txns = c.list(r.Keys), slices.Clone(r.Txns)
		return q
	}
	return c.setRaw(req)
}

func (c *Request) setRaw(req ports.Request) ports.Request {
	raw := &c.raw
	switch r := req.(type) {
	case *ports.RawGetRequest:
		return put(c, &raw.get, r, &raw.get.Key)
	case *ports.RawBatchGetRequest:
		put(c, &raw.batchGet, r).Keys = c.list(r.Keys)
		return &raw.batchGet
	case *ports.RawPutRequest:
		return put(c, &raw.put, r, &raw.put.Key, &raw.put.Value)
	case *ports.RawBatchPutRequest:
		put(c, &raw.batchPut, r).Pairs = c.pairList(r.Pairs)
		return &raw.batchPut
	case *ports.RawDeleteRequest:
		return put(c, &raw.delete, r, &raw.delete.Key)
	case *ports.RawScanRequest:
		return put(c, &raw.scan, r, &raw.scan.Range.Start, &raw.scan.Range.End)
	case *ports.RawCompareAndSwapRequest:
		return put(c, &raw.swap, r, &raw.swap.Key, &raw.swap.Value, &raw.swap.Previous)
	}
	return copyRare(req)
}

// put copies a request into its place, together with the byte strings of these fields of the place.
func put[R any](c *Request, place, r *R, fields ...*[]byte) *R {
	*place = *r
	for _, f := range fields {
		*f = c.bytes(*f)
	}
	return place
}
