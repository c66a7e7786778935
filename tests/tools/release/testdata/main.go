// This program of client-go prints the count that the README's program has stored. Its argument is PD's address.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/tikv/client-go/v2/txnkv"
)

func main() {
	client, err := txnkv.NewClient(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	txn, err := client.Begin()
	if err != nil {
		log.Fatal(err)
	}
	defer txn.Rollback()
	visits, err := txn.Get(context.Background(), []byte("visits/home"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("visits: %s\n", visits)
}
