package clock

import "github.com/tikvx/tikvx/ports"

// alarm is a pending timer that [Clock.Arm] has set.
type alarm struct {
	at   ports.Instant
	tok  ports.Tok
	sink ports.Sink
}

// heap is a binary heap of alarms, the earliest first. Unlike container/heap it stores values, so that push does not
// allocate for each alarm.
type heap []alarm

func (h *heap) push(a alarm) {
	*h = append(*h, a)
	list := *h
	i := len(list) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if list[parent].at <= a.at {
			break
		}
		list[i] = list[parent]
		i = parent
	}
	list[i] = a
}

func (h *heap) pop() alarm {
	list := *h
	first, last := list[0], list[len(list)-1]
	list[len(list)-1] = alarm{}
	list = list[:len(list)-1]
	*h = list
	if len(list) == 0 {
		return first
	}
	i := 0
	for {
		child := 2*i + 1
		if child >= len(list) {
			break
		}
		if child+1 < len(list) && list[child+1].at < list[child].at {
			child++
		}
		if last.at <= list[child].at {
			break
		}
		list[i] = list[child]
		i = child
	}
	list[i] = last
	return first
}
