package storeserver

import (
	"context"
	"log"
	"sync"

	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// BatchCommands implements tikvpb.TikvServer.
func (c patchedStore) BatchCommands(stream tikvpb.Tikv_BatchCommandsServer) error {
	s := &batchStream{Tikv_BatchCommandsServer: stream, store: c}
	defer s.calls.Wait()
	return c.TikvServer.BatchCommands(s)
}

// batchStream intercepts a BatchCommands stream. It executes some commands through patchedStore and passes the others
// to unistore.
type batchStream struct {
	tikvpb.Tikv_BatchCommandsServer
	store patchedStore
	calls sync.WaitGroup
	mu    sync.Mutex // serialises Send
}

// Recv implements tikvpb.Tikv_BatchCommandsServer. It starts the intercepted requests and returns the remaining ones.
func (s *batchStream) Recv() (*tikvpb.BatchCommandsRequest, error) {
	batch, err := s.Tikv_BatchCommandsServer.Recv()
	if err != nil {
		return nil, err
	}
	left := &tikvpb.BatchCommandsRequest{}
	for i, request := range batch.Requests {
		id := batch.RequestIds[i]
		if call := s.store.command(request); call != nil {
			s.calls.Add(1)
			go s.respond(id, call)
			continue
		}
		left.Requests, left.RequestIds = append(left.Requests, request), append(left.RequestIds, id)
	}
	return left, nil
}

func (s *batchStream) respond(id uint64, call command) {
	defer s.calls.Done()
	reply, err := call(s.Context())
	if err != nil {
		log.Print("batch command: ", err) // no response, as for unistore's own failed commands
		return
	}
	// An error means that the stream is broken, so Recv fails too.
	_ = s.Send(&tikvpb.BatchCommandsResponse{
		RequestIds: []uint64{id}, Responses: []*tikvpb.BatchCommandsResponse_Response{reply},
	})
}

// Send implements tikvpb.Tikv_BatchCommandsServer.
func (s *batchStream) Send(batch *tikvpb.BatchCommandsResponse) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Tikv_BatchCommandsServer.Send(batch)
}

// command executes one request of a batch.
type command func(context.Context) (*tikvpb.BatchCommandsResponse_Response, error)

// command returns the handler for an intercepted request, or nil if unistore handles the request itself.
func (c patchedStore) command(request *tikvpb.BatchCommandsRequest_Request) command {
	type response = tikvpb.BatchCommandsResponse_Response
	switch r := request.Cmd.(type) {
	case *tikvpb.BatchCommandsRequest_Request_Get:
		return func(ctx context.Context) (*response, error) {
			reply, err := c.KvGet(ctx, r.Get)
			return &response{Cmd: &tikvpb.BatchCommandsResponse_Response_Get{Get: reply}}, err
		}
	case *tikvpb.BatchCommandsRequest_Request_BatchGet:
		return func(ctx context.Context) (*response, error) {
			reply, err := c.KvBatchGet(ctx, r.BatchGet)
			return &response{Cmd: &tikvpb.BatchCommandsResponse_Response_BatchGet{BatchGet: reply}}, err
		}
	case *tikvpb.BatchCommandsRequest_Request_Scan:
		return func(ctx context.Context) (*response, error) {
			reply, err := c.KvScan(ctx, r.Scan)
			return &response{Cmd: &tikvpb.BatchCommandsResponse_Response_Scan{Scan: reply}}, err
		}
	case *tikvpb.BatchCommandsRequest_Request_Prewrite:
		return func(ctx context.Context) (*response, error) {
			reply, err := c.KvPrewrite(ctx, r.Prewrite)
			return &response{Cmd: &tikvpb.BatchCommandsResponse_Response_Prewrite{Prewrite: reply}}, err
		}
	case *tikvpb.BatchCommandsRequest_Request_CheckSecondaryLocks:
		return func(ctx context.Context) (*response, error) {
			reply, err := c.KvCheckSecondaryLocks(ctx, r.CheckSecondaryLocks)
			return &response{
				Cmd: &tikvpb.BatchCommandsResponse_Response_CheckSecondaryLocks{CheckSecondaryLocks: reply},
			}, err
		}
	}
	return nil
}
