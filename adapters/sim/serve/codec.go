package serve

import (
	"errors"

	"google.golang.org/grpc/mem"
)

// passthroughCodec is a gRPC codec that leaves messages encoded. Package wire decodes them.
type passthroughCodec struct{}

var errMessageType = errors.New("not a message of this package")

// Marshal implements encoding.CodecV2.
func (passthroughCodec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(*[]byte)
	if !ok {
		return nil, errMessageType
	}
	return mem.BufferSlice{mem.SliceBuffer(*m)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (passthroughCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(*[]byte)
	if !ok {
		return errMessageType
	}
	*m = data.Materialize()
	return nil
}

// Name implements encoding.CodecV2.
func (passthroughCodec) Name() string { return "proto" }
