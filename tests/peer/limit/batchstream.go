package main

import (
	"context"
	"sync"

	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// maxBatch is the maximum number of requests in a batch. A smaller batch is sent if the queue is empty.
const maxBatch = 32

// batchStream sends the callers' requests in batches on one BatchCommands stream and delivers the responses.
type batchStream struct {
	stream  tikvpb.Tikv_BatchCommandsClient
	queue   chan *call
	mu      sync.Mutex
	pending map[uint64]*call
	calls   sync.Pool
}

type call struct {
	request tikvpb.BatchCommandsRequest_Request
	done    chan *tikvpb.BatchCommandsResponse_Response
}

func dial(ctx context.Context, address string) (*batchStream, error) {
	connection, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(1<<27), grpc.WithInitialConnWindowSize(1<<27))
	if err != nil {
		return nil, err
	}
	stream, err := tikvpb.NewTikvClient(connection).BatchCommands(context.WithoutCancel(ctx))
	if err != nil {
		return nil, err
	}
	l := &batchStream{stream: stream, queue: make(chan *call, 1024), pending: map[uint64]*call{}}
	l.calls.New = func() any { return &call{done: make(chan *tikvpb.BatchCommandsResponse_Response, 1)} }
	go l.send()
	go l.receive()
	return l, nil
}

// do sends one request and waits for its response. A broken stream ends the measurement.
func (l *batchStream) do(request tikvpb.BatchCommandsRequest_Request) (*tikvpb.BatchCommandsResponse_Response, error) {
	c := l.calls.Get().(*call)
	c.request.Cmd = request.Cmd
	l.queue <- c
	reply := <-c.done
	l.calls.Put(c)
	if reply == nil {
		return nil, l.stream.Context().Err()
	}
	return reply, nil
}

func (l *batchStream) send() {
	var id uint64
	batch := &tikvpb.BatchCommandsRequest{}
	for first := range l.queue {
		batch.Requests, batch.RequestIds = batch.Requests[:0], batch.RequestIds[:0]
		l.mu.Lock()
		for c := first; c != nil; c = l.next(len(batch.Requests)) {
			id++
			l.pending[id] = c
			batch.Requests, batch.RequestIds = append(batch.Requests, &c.request), append(batch.RequestIds, id)
		}
		l.mu.Unlock()
		if l.stream.Send(batch) != nil {
			return
		}
	}
}

// next returns the next queued call, or nil if the batch is full or the queue is empty.
func (l *batchStream) next(size int) *call {
	if size == maxBatch {
		return nil
	}
	select {
	case c := <-l.queue:
		return c
	default:
		return nil
	}
}

func (l *batchStream) receive() {
	for {
		batch, err := l.stream.Recv()
		l.mu.Lock()
		if err != nil {
			for _, c := range l.pending {
				c.done <- nil
			}
			l.mu.Unlock()
			return
		}
		for i, id := range batch.RequestIds {
			l.pending[id].done <- batch.Responses[i]
			delete(l.pending, id)
		}
		l.mu.Unlock()
	}
}
