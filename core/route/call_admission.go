package route

import (
	"bytes"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// needsAdmission reports whether the call must offer its request to the application. Two rules keep a refusal harmless:
//   - A request is offered only before its first attempt, so a refused request was never applied.
//   - A request that ends a transaction or a flashback, or keeps a transaction alive, is not offered. Its refusal would
//     leave locks or closed regions behind.
func (c *Call) needsAdmission(env *sm.Env) bool {
	return env.Admits && !c.spec.Admitted && c.attempts == 0 && !c.background() &&
		c.spec.Verb != ports.VerbCommit && c.spec.Verb != ports.VerbFlashbackToVersion
}

// offer asks the application to admit the request. The application may outlast the call, so it gets a copy of the key.
func (c *Call) offer(env *sm.Env, out *sm.Effects) {
	offer := &sm.Offer{Verb: c.spec.Verb, To: c.endpoint, Region: c.region.ID}
	if c.spec.By != ByBound {
		offer.Key = bytes.Clone(c.spec.Key)
	}
	c.state = callAdmitting
	out.Offer(c.token(env), offer, c.callerDeadline())
}

func (c *Call) onAdmitting(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch answer := sm.AdmissionOf(ev); {
	case ev.Kind != ports.EventTell:
	case answer == nil:
		c.fail(sm.FailDeadline)
	case answer.Err != nil:
		c.state, c.waitGen = callFinished, 0
		c.result = callResult{kind: Failed, failure: sm.Refer(sm.Failure{Code: sm.FailRefused, Refusal: answer})}
	default:
		if c.spec.Admitted = true; len(answer.Tag) > 0 {
			c.header.ResourceGroupTag = answer.Tag
		}
		c.route(env, ev.Now, out) // the region may have changed
	}
}
