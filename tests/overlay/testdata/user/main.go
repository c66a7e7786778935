// This program stands for a user's module.
package main

import (
	"sync"
	"time"
)

var mu sync.Mutex

func main() {
	mu.Lock()
	defer mu.Unlock()
	time.Sleep(time.Second)
}
