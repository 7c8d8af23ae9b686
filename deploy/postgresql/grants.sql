-- Grants for the server's user, if another user owns the tables of schema.sql. Set `skip_create_table = "true"` in the stanza.
-- psql -v ON_ERROR_STOP=1 -f schema.sql -f grants.sql vault
GRANT SELECT, UPDATE ON strongroom_lead TO vault;
GRANT SELECT, INSERT, DELETE ON strongroom_log, strongroom_states, strongroom_state TO vault;
-- The active node vacuums these tables after it has compacted the log. Before PostgreSQL 17, only the owner of the tables
-- or of the database may do that.
DO $$
BEGIN
  IF pg_catalog.current_setting('server_version_num')::int OPERATOR(pg_catalog.>=) 170000 THEN
    EXECUTE 'GRANT MAINTAIN ON strongroom_log, strongroom_state TO vault';
  END IF;
END $$;
-- With synchronous standbys, every read commits an empty message. PUBLIC may call the function unless that was revoked.
-- Its signature depends on the version of PostgreSQL.
DO $$
DECLARE
  emit regprocedure := (SELECT oid FROM pg_catalog.pg_proc WHERE proname = 'pg_logical_emit_message'
    AND pronamespace = 'pg_catalog'::regnamespace AND proargtypes[2] = 'text'::regtype::oid);
BEGIN
  IF NOT pg_catalog.has_function_privilege('vault', emit::oid, 'EXECUTE') THEN
    EXECUTE 'GRANT EXECUTE ON FUNCTION ' OPERATOR(pg_catalog.||) emit::text OPERATOR(pg_catalog.||) ' TO vault';
  END IF;
END $$;
