package sm

import "github.com/tikvx/tikvx/ports"

// Offer describes a request that the application may refuse, delay or tag. It is the value of a lookup, which the
// runner answers itself if it has set [Env].Admits. The Tell event has an [Admission] as the value of its fact, or the
// cause CauseTimeout if the application has not answered by the lookup's deadline. An Offer is immutable.
type Offer struct {
	Verb   ports.Verb
	To     ports.Endpoint
	Region ports.RegionID
	// Key is the user key by which the request is routed, or nil if there is none.
	Key []byte
}

// Admission is the application's answer to an [Offer]. It is immutable.
type Admission struct {
	// Tag replaces the request's resource group tag, unless it is empty.
	Tag []byte
	// Err is the reason for refusing the request, or nil if the request may be sent.
	Err error
}

// PauseAdmission is the name under which observers see the wait for an [Admission].
const PauseAdmission = "admission"

// Offer asks the application to admit a request.
func (o *Effects) Offer(tok ports.Tok, offer *Offer, deadline ports.Instant) {
	o.Await(tok, &ports.Ask{Kind: ports.AskValue, Waiter: ports.Waiter{Tok: tok}, Deadline: deadline, Value: offer},
		PauseAdmission)
}

// Event returns the event that delivers the answer to the offer with the given token.
func (a *Admission) Event(tok ports.Tok) ports.Event {
	return ports.Event{Kind: ports.EventTell, Tok: tok, Fact: &ports.Fact{Kind: ports.FactValue, Value: a}}
}

// AdmissionOf returns the answer that an event delivers, or nil if it has none.
func AdmissionOf(ev *ports.Event) *Admission {
	if ev.Fact == nil {
		return nil
	}
	a, _ := ev.Fact.Value.(*Admission)
	return a
}
