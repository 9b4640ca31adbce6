package tenure

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
)

// ConnectorFunc returns a driver's connector for one database user. It is called for every
// connection. If the result is an [io.Closer], it is closed with that connection.
type ConnectorFunc func(user DatabaseCredential) (driver.Connector, error)

// OpenDB returns a pool that uses [NewConnector]. It also limits the age of connections to a quarter
// of the lease's or the token's TTL, whichever is shorter, which closes idle connections before
// their user is dropped. Closing the pool does not close the handle.
func OpenDB(users *Handle[DatabaseCredential], connect ConnectorFunc) (*sql.DB, error) {
	c, err := NewConnector(users, connect)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(c)
	current, _, _ := users.state()
	ttl := forever
	for _, life := range current.lifetimes {
		ttl = clamp(life.ttl, 0, ttl)
	}
	if ttl < forever {
		db.SetConnMaxLifetime(ttl / 4)
	}
	return db, nil
}

// NewConnector returns a connector that dials with the handle's current user, and waits for one if
// necessary. Once the handle has another user, the pool discards the previous user's connections
// instead of reusing them. A query or transaction in progress is not interrupted.
func NewConnector(users *Handle[DatabaseCredential], connect ConnectorFunc) (driver.Connector, error) {
	current, _, _ := users.state()
	first, err := connect(current.value)
	if err != nil {
		return nil, err
	}
	defer closeConnector(first)
	return &connector{users, connect, first.Driver()}, nil
}

func closeConnector(c driver.Connector) {
	if closer, ok := c.(io.Closer); ok {
		_ = closer.Close()
	}
}

type connector struct {
	users   *Handle[DatabaseCredential]
	connect ConnectorFunc
	driver  driver.Driver
}

func (c *connector) Driver() driver.Driver { return c.driver }

func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	for retried := false; ; retried = true {
		user, err := c.users.wait(ctx)
		if err != nil {
			return nil, err
		}
		inner, err := c.connect(user.value)
		if err != nil {
			return nil, err
		}
		conn := &leasedConn{users: c.users, user: user, connector: inner}
		if conn.Conn, err = inner.Connect(ctx); err == nil {
			return conn, nil
		}
		closeConnector(inner)
		// The user may have been revoked, or its password rotated, during the attempt.
		if retried || conn.isCurrent() {
			return nil, err
		}
	}
}

// leasedConn is a connection that becomes invalid with its user. It forwards the optional
// interfaces of package driver, or behaves as database/sql does without them.
type leasedConn struct {
	driver.Conn
	users     *Handle[DatabaseCredential]
	user      *entry[DatabaseCredential]
	connector driver.Connector
	// transaction is the context of the last transaction, until the connection returns to the pool.
	transaction context.Context
}

func (c *leasedConn) Close() error {
	defer closeConnector(c.connector)
	return c.Conn.Close()
}

func (c *leasedConn) isCurrent() bool {
	current, _, err := c.users.state()
	return err == nil && current == c.user
}

// Unwrap returns the driver's connection, for [sql.Conn.Raw].
func (c *leasedConn) Unwrap() driver.Conn { return c.Conn }

// IsValid is called when the connection returns to the pool.
func (c *leasedConn) IsValid() bool {
	inner, validates := c.Conn.(driver.Validator)
	_, resets := c.Conn.(driver.SessionResetter)
	canceled := c.transaction != nil && c.transaction.Err() != nil
	c.transaction = nil
	// database/sql reuses the connection of a canceled transaction only if the driver has both methods.
	if canceled && !(validates && resets) {
		return false
	}
	return c.isCurrent() && (!validates || inner.IsValid())
}

// ResetSession is called when the connection leaves the pool.
func (c *leasedConn) ResetSession(ctx context.Context) error {
	if !c.isCurrent() {
		return driver.ErrBadConn
	}
	if inner, ok := c.Conn.(driver.SessionResetter); ok {
		return inner.ResetSession(ctx)
	}
	return nil
}

func (c *leasedConn) Ping(ctx context.Context) error {
	if inner, ok := c.Conn.(driver.Pinger); ok {
		return inner.Ping(ctx)
	}
	return nil
}

func (c *leasedConn) CheckNamedValue(value *driver.NamedValue) error {
	if inner, ok := c.Conn.(driver.NamedValueChecker); ok {
		return inner.CheckNamedValue(value)
	}
	return driver.ErrSkip
}

func (c *leasedConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if inner, ok := c.Conn.(driver.ExecerContext); ok {
		return inner.ExecContext(ctx, query, args)
	}
	return nil, driver.ErrSkip
}

func (c *leasedConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if inner, ok := c.Conn.(driver.QueryerContext); ok {
		return inner.QueryContext(ctx, query, args)
	}
	return nil, driver.ErrSkip
}

func (c *leasedConn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	if inner, ok := c.Conn.(driver.ConnPrepareContext); ok {
		return inner.PrepareContext(ctx, query)
	}
	return c.Conn.Prepare(query)
}

func (c *leasedConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	c.transaction = ctx
	if inner, ok := c.Conn.(driver.ConnBeginTx); ok {
		return inner.BeginTx(ctx, options)
	}
	if options != (driver.TxOptions{}) {
		return nil, errors.New("tenure: the database driver supports neither isolation levels nor read-only transactions")
	}
	return c.Conn.Begin()
}
