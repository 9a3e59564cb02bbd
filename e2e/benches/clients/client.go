// The pool of pgx with its defaults. main.rs describes the protocol.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

func main() {
	address, size, statement := os.Args[1], os.Args[2], os.Args[3]
	url := "postgresql://root@%s/defaultdb?sslmode=disable&pool_min_conns=%s&pool_max_conns=%s"
	pool, err := pgxpool.New(context.Background(), fmt.Sprintf(url, address, size, size))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
		go func(request string) {
			_, err := pool.Exec(context.Background(), statement)
			fmt.Println(request, outcome(err))
		}(requests.Text())
	}
}

func outcome(err error) string {
	if err == nil {
		return "ok"
	}
	var told *pgconn.PgError
	if errors.As(err, &told) {
		return told.Code
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return fmt.Sprintf("%q", err)
}
