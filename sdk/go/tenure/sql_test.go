package tenure

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync"
	"testing"
)

// database is a driver that logs what each user does.
type database struct {
	mu  sync.Mutex
	log []string
}

type databaseUser struct {
	*database
	name string
}

func (d *database) connector(user DatabaseCredential) (driver.Connector, error) {
	// Close belongs to the connection.
	return struct{ driver.Connector }{databaseUser{d, user.Username}}, nil
}

func (u databaseUser) record(event string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.log = append(u.log, u.name+":"+event)
	return nil
}

func (u databaseUser) Driver() driver.Driver                        { return nil }
func (u databaseUser) Connect(context.Context) (driver.Conn, error) { return u, u.record("connect") }
func (u databaseUser) Close() error                                 { return u.record("close") }
func (u databaseUser) Begin() (driver.Tx, error)                    { return u, u.record("begin") }
func (u databaseUser) Commit() error                                { return u.record("commit") }
func (u databaseUser) Rollback() error                              { return u.record("rollback") }
func (u databaseUser) Prepare(string) (driver.Stmt, error)          { return nil, errors.New("unused") }

func (u databaseUser) ExecContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Result, error) {
	return driver.ResultNoRows, u.record(query)
}

func TestThePoolMovesToTheNextUserBetweenTransactions(t *testing.T) {
	t.Parallel()
	users, revoke := maintainUsers(t, newFake(t))
	var d database
	db := must(OpenDB(users, d.connector))
	defer db.Close()
	tx := must(db.Begin())
	must(db.Exec("one"))
	must(db.Exec("two"))
	expect(t, d.log, "[a:connect a:begin a:connect a:one a:two]")

	// A query waits for the replacement, instead of using the idle connection.
	d.log = nil
	revoke("a")
	eventually(t, "the revocation arrives", func() bool { user, _ := users.Current(); return user.Username != "a" })
	must(db.Exec("three"))
	must(tx.Exec("four"))
	expect(t, tx.Commit(), nil)
	expect(t, d.log, "[a:close b:connect b:three a:four a:commit a:close]")

	expectMessage(t, errorOf(db.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})), "read-only")
	_ = users.Close()
	expectError(t, db.Ping(), ErrClosed)
}

// database/sql does this for a driver that cannot check its connections.
func TestTheConnectionOfACanceledTransactionIsDiscarded(t *testing.T) {
	users, _ := maintainUsers(t, newFake(t))
	var d database
	db := must(OpenDB(users, d.connector))
	defer db.Close()
	for _, commit := range []bool{true, false} {
		canceled, cancel := context.WithCancel(ctx)
		if tx := must(db.BeginTx(canceled, nil)); commit {
			expect(t, tx.Commit(), nil)
		}
		cancel()
		eventually(t, "the transaction ends", func() bool { return db.Stats().InUse == 0 })
		must(db.Exec("next"))
	}
	expect(t, d.log, "[a:connect a:begin a:commit a:next a:begin a:rollback a:close a:connect a:next]")
}

// closingConnector counts the connectors that are open.
type closingConnector struct {
	driver.Connector
	open *int
}

func (c closingConnector) Close() error { *c.open--; return nil }

func TestTheDriversConnectorsAreClosed(t *testing.T) {
	users, _ := maintainUsers(t, newFake(t))
	open := 0
	db := must(OpenDB(users, func(user DatabaseCredential) (driver.Connector, error) {
		open++
		return closingConnector{databaseUser{new(database), user.Username}, &open}, nil
	}))
	must(db.Exec("one"))
	expect(t, open, 1)
	expect(t, db.Close(), nil)
	expect(t, open, 0)
}
