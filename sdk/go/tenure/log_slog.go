//go:build go1.21

package tenure

import "log/slog"

// defaultLogger follows later changes of slog's default logger.
type defaultLogger struct{}

var _ Logger = (*slog.Logger)(nil)

func (defaultLogger) Debug(message string, args ...any) { slog.Debug(message, args...) }
func (defaultLogger) Warn(message string, args ...any)  { slog.Warn(message, args...) }

// LogValue keeps the values out of structured logs, which would encode them as JSON.
func (d Data) LogValue() slog.Value { return slog.StringValue(d.String()) }
