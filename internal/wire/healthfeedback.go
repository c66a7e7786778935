package wire

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// HealthFeedback is kvproto's message, with the field that the pinned kvproto lacks.
type HealthFeedback struct {
	kvrpcpb.HealthFeedback
	// Noisy is nil if the store does not report noisy resource groups.
	Noisy *ports.NoisyGroups
}

// decode reads an encoded kvrpcpb.HealthFeedback, and reports whether it is well-formed. It copies the groups' names.
func (h *HealthFeedback) decode(body []byte) bool {
	const fieldNoisyGroups, fieldNames = 4, 1
	if h.Unmarshal(body) != nil {
		return false
	}
	groups := submessage(body, fieldNoisyGroups)
	if groups == nil {
		return true
	}
	h.Noisy = &ports.NoisyGroups{}
	return eachField(groups, func(f *field) bool {
		if f.is(fieldNames) {
			h.Noisy.Names = append(h.Noisy.Names, string(f.bytes))
		}
		return true
	})
}

// GetHealthFeedback is the gRPC method with which a client requests a store's health feedback. It has no verb, because
// this client uses the feedback that stores attach to frames.
const GetHealthFeedback = "/tikvpb.Tikv/GetHealthFeedback"

// FieldGetHealthFeedback and FieldEmpty are the values of [Command.Field] for two commands without a verb.
const (
	FieldGetHealthFeedback = 39
	FieldEmpty             = fieldEmpty
)

// AppendHealthFeedback appends the response to a GetHealthFeedback command to a frame. Like TiKV, it also attaches the
// feedback to the frame itself (src/server/service/kv.rs: attach_if_needed).
func AppendHealthFeedback(dst []byte, feedback *kvrpcpb.HealthFeedback) []byte {
	dst = appendBytes(dst, fieldCommands, appendBytes(nil, FieldGetHealthFeedback, HealthFeedbackResponse(feedback)))
	body, _ := feedback.Marshal() // a message of integers cannot fail
	return appendBytes(dst, fieldFeedback, body)
}

// HealthFeedbackResponse returns the encoded response of the method [GetHealthFeedback].
func HealthFeedbackResponse(feedback *kvrpcpb.HealthFeedback) []byte {
	body, _ := (&kvrpcpb.GetHealthFeedbackResponse{HealthFeedback: feedback}).Marshal() // it cannot fail either
	return body
}
