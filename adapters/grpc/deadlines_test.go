package grpc_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// The store stalls repeatedly, so deadlines pass while requests are queued, in flight, or being answered. Each request
// ends once and on time, and no caller gets the late response to another request.
func TestRequestsWithShortDeadlinesEndOnceWithTheirOwnResult(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *store, r *fixture) {
		const callers, requests = 50, 20
		to, boxes := ports.Endpoint{Store: 1, Address: s.address}, make([]porttest.Mailbox, callers)
		var running sync.WaitGroup
		for i := range boxes {
			key := fmt.Sprint(i)
			s.do(func() { s.data[key] = []byte(key) })
			boxes[i] = make(porttest.Mailbox, requests)
			running.Go(func() {
				for n := range uint32(requests) {
					deadline := r.clock.Now().Add(time.Duration(1+i%5) * time.Millisecond)
					r.network.Submit(to, &header, get(key), deadline, ports.Tok{Gen: 1 + n}, boxes[i])
					ev := <-boxes[i]
					assert.Equal(t, 1+n, ev.Tok.Gen)
					assert.LessOrEqual(t, ev.Now.Sub(deadline), 20*time.Millisecond)
					if ev.Kind == ports.EventReply {
						assert.Equal(t, key, string(ev.Reply.(*ports.RawGetReply).Value))
						ev.Lease.Release()
					} else {
						assert.Equal(t, ports.CauseTimeout, ev.Cause.Kind)
					}
					<-time.After(time.Millisecond) // virtual time
				}
			})
		}
		for range 10 {
			s.hang()
			<-time.After(3 * time.Millisecond)
			s.resume()
			<-time.After(time.Millisecond)
		}
		running.Wait()
		requireServed(t, r.send(s.address, get("absent"), time.Minute))
		for _, box := range boxes {
			assert.Empty(t, box)
		}
	})
}
