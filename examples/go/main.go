// Serves mutual TLS with a certificate from pki, and queries PostgreSQL as a leased user.
package main

import (
	"context"
	"database/sql/driver"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"

	"github.com/lib/pq"
	"tenure.example/sdk/go/tenure"
)

func main() {
	ctx := context.Background()
	client := must(tenure.New(tenure.FromEnv())) // TENURE_ADDR and TENURE_CACERT
	defer client.Close()
	session := must(client.NewSession(ctx, tenure.AppRole(os.Getenv("ROLE_ID"), os.Getenv("SECRET_ID"))))

	users := must(session.MaintainDatabaseCredential(ctx, "database", "orders"))
	db := must(tenure.OpenDB(users, func(user tenure.DatabaseCredential) (driver.Connector, error) {
		login := url.UserPassword(user.Username, user.Password.Expose())
		return pq.NewConnector("postgres://" + login.String() + "@") // PGHOST and PGDATABASE
	}))
	defer db.Close()

	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		var user string
		var count int
		row := db.QueryRowContext(r.Context(), "SELECT current_user, count(*) FROM orders")
		if err := row.Scan(&user, &count); err != nil {
			log.Print(err)
			http.Error(w, "the query failed", http.StatusInternalServerError)
			return
		}
		fmt.Fprintln(w, user, "sees", count, "orders")
	})

	request := tenure.CertificateRequest{Role: "orders", CommonName: "orders.svc.internal"}
	identity := must(session.NewTLSSource(ctx, request))
	server := http.Server{Addr: os.Getenv("LISTEN_ADDR"), TLSConfig: identity.ServerConfig()}
	log.Print(server.ListenAndServeTLS("", ""))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
