package check

import (
	"container/heap"
	"maps"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// orderGraph has a node for each transaction, and an edge for each [Precedence].
type orderGraph struct {
	// All edges are labelled writeRead, whatever their cause. With their true labels, [dependencies.cycle] would skip the
	// cycles with two adjacent anti-dependencies, which snapshot isolation allows but a serial order does not.
	dependencies
	nodes map[ports.Timestamp]int
	// times holds each node's preferred place in the order: the commit_ts of a writer, and the start_ts of a reader.
	times   []ports.Timestamp
	reasons map[[2]int]reason
	// choices lists pairs of edges, of which the order must satisfy at least one. They arise when a key was changed and
	// changed back: a read must come before the first change, or after the second.
	choices [][2]Precedence
	// depth is the number of choices that the search has made.
	depth int
}

// reason explains an edge. depth is the search depth of the choice that has added the edge, or 0 if every serial order
// needs the edge.
type reason struct {
	Precedence
	depth int
}

// addNode adds a transaction, unless the graph has it.
func (g *orderGraph) addNode(start, time ports.Timestamp) {
	if _, known := g.nodes[start]; !known {
		g.nodes[start] = g.addNodes(1)
		g.times = append(g.times, time)
	}
}

func (g *orderGraph) ends(p *Precedence) [2]int { return [2]int{g.nodes[p.First], g.nodes[p.Then]} }

// require adds an edge, unless the graph has it or it leads from a transaction to itself.
func (g *orderGraph) require(p Precedence) {
	e := g.ends(&p)
	if _, known := g.reasons[e]; !known && p.First != p.Then {
		g.reasons[e] = reason{p, g.depth}
		g.edges[e[0]] = append(g.edges[e[0]], edge{e[0], e[1], writeRead})
	}
}

// retract removes the edge of p, which must be the edge that was added last.
func (g *orderGraph) retract(p *Precedence) {
	e := g.ends(p)
	delete(g.reasons, e)
	g.edges[e[0]] = g.edges[e[0]][:len(g.edges[e[0]])-1]
}

// search returns nil if some order satisfies all edges and choices. Otherwise it returns a cycle, and the depths of the
// choices that caused it. It branches only on the choices that the preferred order violates, and backtracks only to
// those that contributed to the failure.
func (g *orderGraph) search() (cycle []Precedence, causes map[int]bool) {
	causes = map[int]bool{}
	place, acyclic := g.order()
	if !acyclic {
		for _, e := range g.cycle(writeRead) {
			r := g.reasons[[2]int{e.from, e.to}]
			cycle = append(cycle, r.Precedence)
			causes[r.depth] = true
		}
		return cycle, causes
	}
	holds := func(p *Precedence) bool { return place[g.nodes[p.First]] < place[g.nodes[p.Then]] }
	open := slices.IndexFunc(g.choices, func(c [2]Precedence) bool { return !holds(&c[0]) && !holds(&c[1]) })
	if open < 0 {
		return nil, nil
	}
	g.depth++
	defer func() { g.depth-- }()
	for _, p := range g.choices[open] {
		g.require(p)
		found, due := g.search()
		g.retract(&p)
		if !due[g.depth] {
			return found, due
		}
		if cycle == nil {
			cycle = found
		}
		maps.Copy(causes, due)
	}
	delete(causes, g.depth)
	return cycle, causes
}

// order sorts the nodes topologically, as close to their preferred times as the edges allow, and returns their places.
func (g *orderGraph) order() (place []int, acyclic bool) {
	predecessors := make([]int, len(g.edges))
	for _, edges := range g.edges {
		for _, e := range edges {
			predecessors[e.to]++
		}
	}
	ready := &nodeQueue{times: g.times}
	for node, n := range predecessors {
		if n == 0 {
			heap.Push(ready, node)
		}
	}
	place = make([]int, len(g.edges))
	placed := 0
	for ; ready.Len() > 0; placed++ {
		node, _ := heap.Pop(ready).(int)
		place[node] = placed
		for _, e := range g.edges[node] {
			predecessors[e.to]--
			if predecessors[e.to] == 0 {
				heap.Push(ready, e.to)
			}
		}
	}
	return place, placed == len(g.edges)
}

// nodeQueue is a heap of nodes, the earliest first.
type nodeQueue struct {
	sort.IntSlice
	times []ports.Timestamp
}

func (q *nodeQueue) Less(i, j int) bool { return q.times[q.IntSlice[i]] < q.times[q.IntSlice[j]] }

func (q *nodeQueue) Push(x any) {
	node, _ := x.(int)
	q.IntSlice = append(q.IntSlice, node)
}

func (q *nodeQueue) Pop() any {
	last := q.IntSlice[q.Len()-1]
	q.IntSlice = q.IntSlice[:q.Len()-1]
	return last
}
