// Runs the commands of its input with go-redis, each in a goroutine (application.ts).
package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// Go rejects an unused import, and not every setup uses these.
var _ = []any{net.Dial, atomic.AddInt64, time.Second}

func main() {
	// SETUP

	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var words []any
		for _, word := range strings.Fields(input.Text()) {
			words = append(words, word)
		}
		go func() {
			if reply, err := rdb.Do(context.Background(), words[1:]...).Result(); err != nil {
				fmt.Printf("%s error %q\n", words[0], err)
			} else {
				fmt.Printf("%s ok %q\n", words[0], fmt.Sprint(reply))
			}
		}()
	}
}
