// Go's drivers and frameworks against the node at DATABASE_URL. The argument names the client.
package main

import (
	"context"
	"log"
	"os"
	"reflect"

	"github.com/jackc/pgx/v5"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
)

func must[T any](value T, err error) T {
	same(err, nil)
	return value
}

func same(found, expected any) {
	if !reflect.DeepEqual(found, expected) {
		log.Panicf("%v instead of %v", found, expected)
	}
}

func withPgx(url string) {
	type item struct {
		ID    int64
		Price float64
		Tags  []string
		Doc   map[string]int
	}
	ctx, one := context.Background(), item{1, 12.5, []string{"é"}, map[string]int{"n": 1}}
	db := must(pgx.Connect(ctx, url))
	batch := &pgx.Batch{}
	for id := range 3 {
		batch.Queue("INSERT INTO item (id, price, tags, doc) VALUES ($1, $2, $3, $4)", id, one.Price, one.Tags, one.Doc)
	}
	same(db.SendBatch(ctx, batch).Close(), nil)
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeSimpleProtocol} {
		rows := must(db.Query(ctx, "SELECT id, price, tags, doc FROM item WHERE id = $1", mode, 1))
		same(must(pgx.CollectRows(rows, pgx.RowToStructByName[item])), []item{one})
	}
	txn := must(db.Begin(ctx))
	must(txn.Exec(ctx, "UPDATE item SET name = $1 WHERE id = ANY($2)", "b", []int64{1, 2}))
	same(txn.Commit(ctx), nil)
	same(must(db.Exec(ctx, "DELETE FROM item WHERE name = $1", "b")).RowsAffected(), int64(2))
}

func withGorm(url string) {
	type Book struct {
		ID    int64
		Title string `gorm:"size:20"`
	}
	db := must(gorm.Open(postgres.Open(url)))
	same(db.AutoMigrate(&Book{}), nil)
	// The second time it reads the table back from the catalog, and must find nothing to change.
	same(db.AutoMigrate(&Book{}), nil)
	books := []Book{{Title: "a"}, {Title: "b"}}
	same(db.Create(&books).Error, nil)
	same(db.Model(&books[0]).Update("title", "c").Error, nil)
	same(db.Delete(&books[1]).Error, nil)
	var left []Book
	same(db.Find(&left).Error, nil)
	same(left, []Book{{books[0].ID, "c"}})
}

func main() {
	map[string]func(string){"pgx": withPgx, "gorm": withGorm}[os.Args[1]](os.Getenv("DATABASE_URL"))
}
