# hvac: client.auth.jwt.*. The keys and tokens are fixed test data;
# tokens expire in 2100. base claims: {"iss": "https://issuer.example", "sub": "ann", "aud": ["vault", "other"], "iat": 1700000000, "nbf": 1700000000, "exp": 4102444800, "email": "ann@example.org", "groups": ["dev", "ops"], "project": "alpha", "level": 3, "admin": true, "org": {"team": "core", "roles": ["r1", "r2"]}, "tags": ["t1", "t2"], "https://ns.example/x": "nsx"}
keys:
  rsa: &rsa_pub "-----BEGIN PUBLIC KEY-----\nMIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAxs2JB/quv0jBT4yfRp7k\nuxg5NrgWtfFQh9x30CpcK2BykD9xFfE2MhzXO8dd8Koi2iWXEB0mxw9EnFripfK6\nLQu/CRLNhmjgLcNIibbiY2w/v8EVNMUyGCNP2aBsXyTdO0bp10HZJcq+RJunlxoW\nEKMxY6RLs9d+02OQhVRWUMImsTs0c9h3++4lA93u+XToI2eD7QwV4PP1yrKiOWj9\ndCtUH27rVPzUCM8oF7EJqPibsmSXoGWccWJjDTUGwUZlULSM0nvwodTnrp31Yk8D\nDNVU5xZ9XEkhkgosdFHrux88p7zSLnWX1KyzSuKpzLPeukqX5zpeojWyf0yC2u44\nXwIDAQAB\n-----END PUBLIC KEY-----\n"
  ec: &ec_pub "-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEBPIwu52mb2rz4A6ofDMmExco3mYA\n90p38cxFC6dkmRajXE/FzOIMtn4/0HOIB37RpEQZguLykMNNerLOOfe2zw==\n-----END PUBLIC KEY-----\n"
  other: &other_pub "-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEb3P5wwwKh4pDNOw4/wT3jl9CR8jq\nNyf534mvIzPPHsBeI404E7SNjD4UGOelTetpw9/vljEGHzjhn04h9N3hzA==\n-----END PUBLIC KEY-----\n"
  ed: &ed_pub "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAM+gz5iZ4XmjQb2eGRDdkOyGKfzqx8Jk4rRBTjteuA6M=\n-----END PUBLIC KEY-----\n"
tokens:
  rs: &rs eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.MOoSihpJCMyQWc_YwBtOxLMmSuZP4balDNThV4cqLdFuaAi0pwKg-fOXrgnJ0HROAV3kTrZTxm3ncoooAuMYw6r2KTWzffAdvBClPTycsAOEoxi56KYIjxUX3va7LUBQVOYzta9X8lO2YMbZ-rcQ7XuRylf0q2IPyAEuhdWJ3OQI1bexAPjDMxN2qpA0qwTzz-5hrAaUyGRJGrkif_3bLutrL_7z0Hf96sI7o7az_o56EQaNoJyeiWs-4VaetTAta7SOMoiv_WBAfXIij1aPbrlJpNGgULwZ4mlyBhwmoj5mqnWXmuox-4LgVPalngDH9PSbg1tEtFJW9FsmY1vCYw
  es: &es eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.clJ7fqlVCBrkESC62Jwg2v3xTsgIQ2SWerSZ06dCkBGR17dqZKGeAg3mcdyOw1lLfs7NOYnAXDtVWXIXyT0kbQ
  rs_kid: &rs_kid eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCIsImtpZCI6InJzYS0xIn0.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.ivuXXXqhOhy30xY71fj_JYvto638mV4XLbLPqHNq6ibkXRmdxenFeEU6r9oyP_CRJf1pISlqPXmt9BQqzgtZTDQghKD7xIH2MMsGpXaYCIuj0K7-elfmpDx52gRi8gT_DAl-HCNsNt_D_fp1Hd9HqQkcFj6Kleu60bFTUG4hSxZOx_dhmsX97Wf76bpKa2N-DexJMM_jVwhDq1EqwBVVkTvzzyFske4fJqLo6GrTZatiSX_GFRCN9IX5ysyvPqc3ZrAOe7_W3Pwyoc_Wxd8Oy6htkIo1t1ewbQc4BTEYLT1vM7zACcFQXXic-Pr9lj_OM8GOswZilJiAI7ANT6K5-g
  es_kid: &es_kid eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCIsImtpZCI6ImVjLTEifQ.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.qcBst4gFdx16kHGlLzQtIxvY77wNl8M4gClTZL-VMzkTsiwr3Vs-VtAHVMilkM-jhEOz9xTL26b_3OnWlb7MBw
  bad_kid: &bad_kid eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCIsImtpZCI6Im5vcGUifQ.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.BIO2F6-o8UQHELXft-mpYWp5pE0xtCz13erTxGr8QLcllplU_trCRnudBOmXApM7ljncKzMVVhSnp4CPJJDM1PdLDxhwkl8ayopStjtTQqFdsrwcXT6f0v9VfnqN896-dxCnnGma1c67kgeo1PPlY1IfjDG_4alVmRtLAHWZHoS10oBN2nQuizINpJpmiqA4STP8jFKoTK2ZxVfSCIZ3uJdQj44xFIaGwAewk2OtUbQF-IT1k_hxY2t9DeDIswNsqT9kjIXC5aVX5rV8PNI0KTxQQGjWvatqtrcr101-m8oXIMI8VH7mv8kCi4_y2X-KH_oF-k0pSAOMVQ89C83yQA
  ps: &ps eyJhbGciOiJQUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.iO097PDlail9tlIeTZcfc3_zkPKSXDpfzOUZIR1dKybDOg76hYGK3jNUUXJKdbyoGnU-NpLAzmTfDeZ4apLQ1pfCoinFfoIwpEjMbJpHYGlNj8GmvbJt97JtU-HFBWR3DK5cY7_ECmTQLvXjH7pTTeowAzUFoVWvGiG2O-3CdqdLyg3H7PWIc5BFE-RpGm5xiu8l85K1wujs5rDrWxQ-5vBMo4Fm9mNSsjl4Xm_YENcs_0Ai2JCUoc82FasxnFrSw96oikGPkP5nmdHuVsfLKkzHKfKEWTpnQiR79jaBPXz8vD8EaRg0lQTNHWeRYMfCi52zU9XGlh4cGCu1AN0mBw
  rs384: &rs384 eyJhbGciOiJSUzM4NCIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.Cqmg-6-_lAkV5F1b5eXL_HuCaz3fdRZ9w6-i9pPBeRxAgJ4K1Dkj-U5f-OHoIdn82Uzo4sjah3SgARWuqdZEdWCgTRq5TlWiIfoo2iPBSNfYKmFodtFW_vbdYQo6rFhe9fEiCnzaIIJLNw_b7e8RowAbW2J8TvUWTum13Ih4eDecK1e9zxrFVUBM6AwGfHO4KV_8N9MKd9u1mKchwD3W3n6ZAH-VW2rvXeNMhvWjzLRbB13tTcjCjygnXZ9wD6bXa59yiroB1fZPJH0pPGI5QAG8MUhMHwVUOzQ2Fq1JVFK6nhl0I_3jN-0_U9ycAZvfCozgXbclfW_0GbAjd9-TSg
  eddsa: &eddsa eyJhbGciOiJFZERTQSIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.n2t6rA58Em6MgJi5MtfI24zhQqZZ8y4280dqJE-UbLFVBq51k-fpnDN4pYBXT3ZpmJ7r7wFnhIEWpaiIJpFqDA
  other_key: &other_key eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.x-20poi3Zqbl-sed8LUfQH6Qzd_J2L7M2IVRJ7ntCfGVrN-Bn4gOJV-oG377QKaV_HKF_rx-esATAJg50fkviA
  alg_none: &alg_none eyJhbGciOiJub25lIiwidHlwIjoiSldUIn0.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.
  alg_hs: &alg_hs eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.g7pKyyxxqnND2b4o2zxOY2EtyQDnC8RKCv9CNgQFrfk
  expired: &expired eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.q1xLZMKIMDuhFX2Rj6FIOoWQMuSZdaTm0cMor69fWBZBbg4vNtZlVJrgH6tpTQ_CeNwswmrTtrs0eC11vBBLDA
  not_yet: &not_yet eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0Ijo0MTAyNDQ0NzkwLCJuYmYiOjQxMDI0NDQ3OTAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.8yCVPXb35tcvCAyL7qonAIT8WkiofiPghYQ1SEQqHWZL_tsmSzt708IDA72ACuXXPxrWyg_W6Gdg-89nvkkjog
  no_exp: &no_exp eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0._enyRXtzdfGlukBGHaNpHZahBR3OwJ86s5OMhv6wnKRoJu0Wo3-nJvYeeMRuKcHdcJ3J6PX4nmr2FlDwSL9hiA
  bob: &bob eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYm9iIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJib2JAZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Il0sInByb2plY3QiOiJiZXRhIiwibGV2ZWwiOjMsImFkbWluIjp0cnVlLCJvcmciOnsidGVhbSI6ImNvcmUiLCJyb2xlcyI6WyJyMSIsInIyIl19LCJ0YWdzIjpbInQxIiwidDIiXSwiaHR0cHM6Ly9ucy5leGFtcGxlL3giOiJuc3gifQ.77cVKHmLn5SdaEQ91abjkS_IIjKZcfDjdFfVDcVGnfRTLsgkRIfLhuGWycuzlHzIk4gy3jWl8JI66HkeMgidGA
  aud_string: &aud_string eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjoidmF1bHQiLCJpYXQiOjE3MDAwMDAwMDAsIm5iZiI6MTcwMDAwMDAwMCwiZXhwIjo0MTAyNDQ0ODAwLCJlbWFpbCI6ImFubkBleGFtcGxlLm9yZyIsImdyb3VwcyI6WyJkZXYiLCJvcHMiXSwicHJvamVjdCI6ImFscGhhIiwibGV2ZWwiOjMsImFkbWluIjp0cnVlLCJvcmciOnsidGVhbSI6ImNvcmUiLCJyb2xlcyI6WyJyMSIsInIyIl19LCJ0YWdzIjpbInQxIiwidDIiXSwiaHR0cHM6Ly9ucy5leGFtcGxlL3giOiJuc3gifQ.fy5sDNcQGEo2NINcOUQsSXEgoeIqjtz-xTu5hwFg3mC-nYzpLVvwZ7C4HQYbs4W0XbeUariF2XCx5KB54NFW7w
  aud_other: &aud_other eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbImVsc2V3aGVyZSJdLCJpYXQiOjE3MDAwMDAwMDAsIm5iZiI6MTcwMDAwMDAwMCwiZXhwIjo0MTAyNDQ0ODAwLCJlbWFpbCI6ImFubkBleGFtcGxlLm9yZyIsImdyb3VwcyI6WyJkZXYiLCJvcHMiXSwicHJvamVjdCI6ImFscGhhIiwibGV2ZWwiOjMsImFkbWluIjp0cnVlLCJvcmciOnsidGVhbSI6ImNvcmUiLCJyb2xlcyI6WyJyMSIsInIyIl19LCJ0YWdzIjpbInQxIiwidDIiXSwiaHR0cHM6Ly9ucy5leGFtcGxlL3giOiJuc3gifQ.Qx_tExOdwMGXf8oPvprv5hhbjrI0zpjPnBHPbakm432piRB8jvNz8wJyc7-edUtZPcFec4gsNmyqWfC_4Htm7w
  no_aud: &no_aud eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.V-Xrc1oSseuJm7JJTnPysxbKH-ROIC6N20rUj9pUbygnVOFoz_dTwuQH3NfdC8IuhApJDqc9dPqYsoqefQGQew
  iss_other: &iss_other eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2V2aWwuZXhhbXBsZSIsInN1YiI6ImFubiIsImF1ZCI6WyJ2YXVsdCIsIm90aGVyIl0sImlhdCI6MTcwMDAwMDAwMCwibmJmIjoxNzAwMDAwMDAwLCJleHAiOjQxMDI0NDQ4MDAsImVtYWlsIjoiYW5uQGV4YW1wbGUub3JnIiwiZ3JvdXBzIjpbImRldiIsIm9wcyJdLCJwcm9qZWN0IjoiYWxwaGEiLCJsZXZlbCI6MywiYWRtaW4iOnRydWUsIm9yZyI6eyJ0ZWFtIjoiY29yZSIsInJvbGVzIjpbInIxIiwicjIiXX0sInRhZ3MiOlsidDEiLCJ0MiJdLCJodHRwczovL25zLmV4YW1wbGUveCI6Im5zeCJ9.OwDylctxl_ZvzSiN69Ds4Eb_S02g2FJ-xTPkNr3naOFrl9T1VUrA2kn5QMzYgEmpysxyvHUbLvKKPFv1sD9lJg
  no_groups: &no_groups eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJwcm9qZWN0IjoiYWxwaGEiLCJsZXZlbCI6MywiYWRtaW4iOnRydWUsIm9yZyI6eyJ0ZWFtIjoiY29yZSIsInJvbGVzIjpbInIxIiwicjIiXX0sInRhZ3MiOlsidDEiLCJ0MiJdLCJodHRwczovL25zLmV4YW1wbGUveCI6Im5zeCJ9.pQR16Iyffnhduou_LIvgCSAo7InVZaKa5Y3rixagDNF_ORj8YxSc-71LOHvpmQoU1q4v5KBwhoEhnMw4defQLg
  groups_string: &groups_string eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOiJkZXYiLCJwcm9qZWN0IjoiYWxwaGEiLCJsZXZlbCI6MywiYWRtaW4iOnRydWUsIm9yZyI6eyJ0ZWFtIjoiY29yZSIsInJvbGVzIjpbInIxIiwicjIiXX0sInRhZ3MiOlsidDEiLCJ0MiJdLCJodHRwczovL25zLmV4YW1wbGUveCI6Im5zeCJ9.JPl8yBy44TOnh4vMQX2GNas1szmlwx1DkLUTdv57tPELAK-bcP4g3erW0NLOL3H5xv9xsrj2eHONMrgX8_eAVA
  groups_mixed: &groups_mixed eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2IiwzXSwicHJvamVjdCI6ImFscGhhIiwibGV2ZWwiOjMsImFkbWluIjp0cnVlLCJvcmciOnsidGVhbSI6ImNvcmUiLCJyb2xlcyI6WyJyMSIsInIyIl19LCJ0YWdzIjpbInQxIiwidDIiXSwiaHR0cHM6Ly9ucy5leGFtcGxlL3giOiJuc3gifQ.M1YOolb5vsUt7tiHzRjVOMV-pMxQNMe02X-hQ9EsL_vPjagoMK1ZVtVrpTYkF6XqyHMilqjbhfDzaijScuLAKw
  no_sub: &no_sub eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.DDweE1xFFH6d32W6tqwPtQMMBDq6s4j_RdWT7uqPBsTtaiNBc0HX0mWweWBR1dsxlCdzwtJVnEfOS6J3M7jBYw
  sub_number: &sub_number eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjo3LCJhdWQiOlsidmF1bHQiLCJvdGhlciJdLCJpYXQiOjE3MDAwMDAwMDAsIm5iZiI6MTcwMDAwMDAwMCwiZXhwIjo0MTAyNDQ0ODAwLCJlbWFpbCI6ImFubkBleGFtcGxlLm9yZyIsImdyb3VwcyI6WyJkZXYiLCJvcHMiXSwicHJvamVjdCI6ImFscGhhIiwibGV2ZWwiOjMsImFkbWluIjp0cnVlLCJvcmciOnsidGVhbSI6ImNvcmUiLCJyb2xlcyI6WyJyMSIsInIyIl19LCJ0YWdzIjpbInQxIiwidDIiXSwiaHR0cHM6Ly9ucy5leGFtcGxlL3giOiJuc3gifQ.ihYnj_vB8aKFGSLmONRQufSARXCSFeGFksH4gl1BM6GQX914tV-BkcMRTpUxKjmDsYNzp1AMOCMkqvqRb_KS8Q
  tampered: &tampered eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoicm9vdCIsImF1ZCI6WyJ2YXVsdCIsIm90aGVyIl0sImlhdCI6MTcwMDAwMDAwMCwibmJmIjoxNzAwMDAwMDAwLCJleHAiOjQxMDI0NDQ4MDAsImVtYWlsIjoiYW5uQGV4YW1wbGUub3JnIiwiZ3JvdXBzIjpbImRldiIsIm9wcyJdLCJwcm9qZWN0IjoiYWxwaGEiLCJsZXZlbCI6MywiYWRtaW4iOnRydWUsIm9yZyI6eyJ0ZWFtIjoiY29yZSIsInJvbGVzIjpbInIxIiwicjIiXX0sInRhZ3MiOlsidDEiLCJ0MiJdLCJodHRwczovL25zLmV4YW1wbGUveCI6Im5zeCJ9.U8N2ufxEuYg_v5Rr2c_Ibm7Ah6XnKFIw7WAzV7rbNHRb7ArXnrlROHps7FY3n-5ikuU0WBZaUVf9FwldC4uW3g
ignore: [data.token_strictly_bind_ip, auth.mfa_requirement, data.callback_mode, data.poll_interval, data.oauth2_metadata, data.token_policies_template_claims, data.oidc_disable_confirmation, data.override_allowed_server_names, data.skip_jwks_validation, data.status, data.jwks_pairs, data.user_claim_json_pointer_optional, data.force_pkce]
scenarios:
  - name: config-with-public-keys
    steps:
      - POST sys/auth/jw1: {type: jwt}
      - {do: GET auth/jw1/config, also: [404], note: not configured yet}
      - POST auth/jw1/config: {jwt_validation_pubkeys: [*rsa_pub, *ec_pub], bound_issuer: "https://issuer.example", default_role: dev, jwt_supported_algs: [RS256, ES256]}
      - GET auth/jw1/config
      - POST auth/jw1/config: {jwt_validation_pubkeys: *ec_pub}
      - {do: GET auth/jw1/config, note: a write replaces the whole}
  - name: config-errors
    steps:
      - POST sys/auth/jw2: {type: jwt}
      - {do: POST auth/jw2/config, body: {}}
      - {do: POST auth/jw2/config, body: {jwt_validation_pubkeys: [not-a-key]}}
      - {do: POST auth/jw2/config, body: {jwt_validation_pubkeys: [*rsa_pub], oidc_discovery_url: "https://issuer.example"}, note: one source of keys}
      - {do: POST auth/jw2/config, body: {jwt_validation_pubkeys: [*rsa_pub], jwks_url: "https://issuer.example/jwks"}}
      - {do: POST auth/jw2/config, body: {jwt_validation_pubkeys: [*rsa_pub], jwt_supported_algs: [RS999]}}
      - {do: POST auth/jw2/config, body: {jwt_validation_pubkeys: [*rsa_pub], oidc_client_id: x}, note: id without secret}
      - {do: POST auth/jw2/config, body: {jwt_validation_pubkeys: [*rsa_pub], oidc_client_id: x, oidc_client_secret: y}, note: these need discovery}
      - {do: POST auth/jw2/login, body: {role: x, jwt: *es}, as: none, note: not configured}
  - name: role-create-read-list-delete
    steps:
      - POST sys/auth/jw3: {type: jwt}
      - POST auth/jw3/config: {jwt_validation_pubkeys: [*ec_pub]}
      - {do: LIST auth/jw3/role, texts: exact}
      - {do: GET auth/jw3/role/dev, texts: exact}
      - POST auth/jw3/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault], token_policies: [dev], token_ttl: 1h}
      - GET auth/jw3/role/dev
      - POST auth/jw3/role/full: {role_type: jwt, user_claim: email, bound_audiences: "a,b", bound_subject: ann, bound_claims: {project: alpha, tags: [t1, t9]}, bound_claims_type: string, groups_claim: groups, claim_mappings: {project: proj}, clock_skew_leeway: 5, expiration_leeway: 10, not_before_leeway: 15, max_age: 60, verbose_oidc_logging: true, allowed_redirect_uris: ["https://app/cb"], oidc_scopes: [email]}
      - GET auth/jw3/role/full
      - LIST auth/jw3/role
      - DELETE auth/jw3/role/dev
      - {do: GET auth/jw3/role/dev, texts: exact}
      - DELETE auth/jw3/role/dev
  - name: login-response
    steps:
      - POST sys/auth/jw5: {type: jwt}
      - POST auth/jw5/config: {jwt_validation_pubkeys: [*rsa_pub, *ec_pub], default_role: dev}
      - POST auth/jw5/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault], token_policies: [dev], token_ttl: 1h, token_max_ttl: 2h}
      - {do: POST auth/jw5/login, body: {role: dev, jwt: *es}, as: none, save: {t: auth.client_token}}
      - {do: GET auth/token/lookup-self, as: t, ignore: [data.ttl, data.creation_time, data.accessor, data.id]}
      - {do: POST auth/jw5/login, body: {role: dev, jwt: *rs}, as: none, only: [auth.metadata, auth.policies, auth.lease_duration]}
      - {do: POST auth/jw5/login, body: {jwt: *rs}, as: none, only: [auth.metadata], note: the default role}
  - name: login-errors
    steps:
      - POST sys/auth/jw6: {type: jwt}
      - POST auth/jw6/config: {jwt_validation_pubkeys: [*rsa_pub, *ec_pub]}
      - POST auth/jw6/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault]}
      - {do: POST auth/jw6/login, body: {jwt: *es}, as: none, texts: exact}
      - {do: POST auth/jw6/login, body: {role: none, jwt: *es}, as: none, texts: exact}
      - {do: POST auth/jw6/login, body: {role: dev}, as: none, texts: exact}
      - {do: POST auth/jw6/login, body: {role: dev, jwt: nonsense}, as: none}
      - {do: POST auth/jw6/login, body: {role: dev, jwt: a.b.c}, as: none}
      - {do: POST auth/jw6/login, body: {role: dev, jwt: *other_key}, as: none}
      - {do: POST auth/jw6/login, body: {role: dev, jwt: *tampered}, as: none}
      - {do: POST auth/jw6/login, body: {role: dev, jwt: *alg_none}, as: none}
      - {do: POST auth/jw6/login, body: {role: dev, jwt: *alg_hs}, as: none, note: an HMAC made with the public key}
      - {do: POST auth/jw6/login, body: {role: dev, jwt: *eddsa}, as: none, note: key not configured}
  - name: times
    steps:
      - POST sys/auth/jw7: {type: jwt}
      - POST auth/jw7/config: {jwt_validation_pubkeys: [*ec_pub]}
      - POST auth/jw7/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault]}
      - {do: POST auth/jw7/login, body: {role: dev, jwt: *expired}, as: none}
      - {do: POST auth/jw7/login, body: {role: dev, jwt: *not_yet}, as: none}
      - {do: POST auth/jw7/login, body: {role: dev, jwt: *no_exp}, as: none, note: "no exp, nbf nor iat at all"}
      - POST auth/jw7/role/lax: {role_type: jwt, user_claim: sub, bound_audiences: [vault], clock_skew_leeway: 4000000000}
      - {do: POST auth/jw7/login, body: {role: lax, jwt: *expired}, as: none, only: [auth.metadata], note: the clock skew counts for every time}
      - POST auth/jw7/role/late: {role_type: jwt, user_claim: sub, bound_audiences: [vault], expiration_leeway: 4000000000}
      - {do: POST auth/jw7/login, body: {role: late, jwt: *expired}, as: none, note: expiration_leeway serves only tokens without exp}
  - name: audience
    steps:
      - POST sys/auth/jw9: {type: jwt}
      - POST auth/jw9/config: {jwt_validation_pubkeys: [*ec_pub]}
      - POST auth/jw9/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault, second]}
      - POST auth/jw9/role/free: {role_type: jwt, user_claim: sub, bound_subject: ann}
      - {do: POST auth/jw9/login, body: {role: dev, jwt: *aud_string}, as: none, only: [auth.metadata]}
      - {do: POST auth/jw9/login, body: {role: dev, jwt: *aud_other}, as: none}
      - {do: POST auth/jw9/login, body: {role: dev, jwt: *no_aud}, as: none}
      - {do: POST auth/jw9/login, body: {role: free, jwt: *es}, as: none, texts: exact, note: a token with an audience needs a role that binds one}
      - {do: POST auth/jw9/login, body: {role: free, jwt: *no_aud}, as: none, only: [auth.metadata]}
  - name: issuer
    steps:
      - POST sys/auth/jw10: {type: jwt}
      - POST auth/jw10/config: {jwt_validation_pubkeys: [*ec_pub], bound_issuer: "https://issuer.example"}
      - POST auth/jw10/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault]}
      - {do: POST auth/jw10/login, body: {role: dev, jwt: *es}, as: none, only: [auth.metadata]}
      - {do: POST auth/jw10/login, body: {role: dev, jwt: *iss_other}, as: none}
  - name: bound-claims
    steps:
      - POST sys/auth/jw12: {type: jwt}
      - POST auth/jw12/config: {jwt_validation_pubkeys: [*ec_pub]}
      - POST auth/jw12/role/one: {role_type: jwt, user_claim: sub, bound_audiences: [vault], bound_claims: {project: alpha}}
      - POST auth/jw12/role/any: {role_type: jwt, user_claim: sub, bound_audiences: [vault], bound_claims: {project: [beta, alpha], tags: [t2, zz]}}
      - POST auth/jw12/role/both: {role_type: jwt, user_claim: sub, bound_audiences: [vault], bound_claims: {project: alpha, missing: x}}
      - POST auth/jw12/role/deep: {role_type: jwt, user_claim: sub, bound_audiences: [vault], bound_claims: {/org/team: core, /org/roles: r2}}
      - POST auth/jw12/role/glob: {role_type: jwt, user_claim: sub, bound_audiences: [vault], bound_claims_type: glob, bound_claims: {email: "*@example.org"}}
      - POST auth/jw12/role/noglob: {role_type: jwt, user_claim: sub, bound_audiences: [vault], bound_claims: {email: "*@example.org"}}
      - POST auth/jw12/role/bool: {role_type: jwt, user_claim: sub, bound_audiences: [vault], bound_claims: {admin: "true"}}
      - {do: POST auth/jw12/login, body: {role: one, jwt: *es}, as: none, only: [auth.metadata]}
      - {do: POST auth/jw12/login, body: {role: one, jwt: *bob}, as: none}
      - {do: POST auth/jw12/login, body: {role: any, jwt: *es}, as: none, only: [auth.metadata]}
      - {do: POST auth/jw12/login, body: {role: any, jwt: *bob}, as: none, only: [auth.metadata]}
      - {do: POST auth/jw12/login, body: {role: both, jwt: *es}, as: none}
      - {do: POST auth/jw12/login, body: {role: deep, jwt: *es}, as: none, only: [auth.metadata]}
      - {do: POST auth/jw12/login, body: {role: glob, jwt: *es}, as: none, only: [auth.metadata]}
      - {do: POST auth/jw12/login, body: {role: noglob, jwt: *es}, as: none}
      - {do: POST auth/jw12/login, body: {role: bool, jwt: *es}, as: none, status_only: true, also: [200, 400]}
  - name: claim-mappings
    steps:
      - POST sys/auth/jw13: {type: jwt}
      - POST auth/jw13/config: {jwt_validation_pubkeys: [*ec_pub]}
      - POST auth/jw13/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault], claim_mappings: {project: proj, email: mail, /org/team: team, absent: nothing, "https://ns.example/x": x}}
      - {do: POST auth/jw13/login, body: {role: dev, jwt: *es}, as: none, only: [auth.metadata], save: {e: auth.entity_id}}
      - {do: "GET identity/entity/id/${e}", only: [data.aliases.0.name, data.aliases.0.metadata]}
      - POST auth/jw13/role/num: {role_type: jwt, user_claim: sub, bound_audiences: [vault], claim_mappings: {level: level}}
      - {do: POST auth/jw13/login, body: {role: num, jwt: *es}, as: none, status_only: true}
  - name: groups-claim
    steps:
      - {do: POST sys/auth/jw15, body: {type: jwt}}
      - {do: GET sys/auth, save: {acc: data.jw15/.accessor}, setup: true}
      - POST auth/jw15/config: {jwt_validation_pubkeys: [*ec_pub]}
      - POST auth/jw15/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault], groups_claim: groups}
      - POST auth/jw15/role/deep: {role_type: jwt, user_claim: sub, bound_audiences: [vault], groups_claim: /org/roles}
      - {do: POST identity/group, body: {name: jw15-ops, type: external, policies: [ops-policy]}, save: {g: data.id}, setup: true}
      - {do: POST identity/group-alias, body: {name: ops, mount_accessor: "${acc}", canonical_id: "${g}"}, setup: true}
      - {do: POST auth/jw15/login, body: {role: dev, jwt: *es}, as: none, only: [auth.policies, auth.token_policies, auth.identity_policies]}
      - {do: POST auth/jw15/login, body: {role: dev, jwt: *bob}, as: none, only: [auth.policies, auth.token_policies]}
      - {do: POST auth/jw15/login, body: {role: dev, jwt: *no_groups}, as: none}
      - {do: POST auth/jw15/login, body: {role: dev, jwt: *groups_string}, as: none, status_only: true}
      - {do: POST auth/jw15/login, body: {role: dev, jwt: *groups_mixed}, as: none}
      - {do: POST auth/jw15/login, body: {role: deep, jwt: *es}, as: none, only: [auth.metadata]}
  - name: token-parameters-reach-the-token
    steps:
      - POST sys/auth/jw16: {type: jwt}
      - POST auth/jw16/config: {jwt_validation_pubkeys: [*ec_pub]}
      - POST auth/jw16/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault], token_ttl: 5m, token_num_uses: 7, token_period: 0, token_policies: [a, b], token_explicit_max_ttl: 10m}
      - POST auth/jw16/role/batch: {role_type: jwt, user_claim: sub, bound_audiences: [vault], token_type: batch}
      - POST auth/jw16/role/far: {role_type: jwt, user_claim: sub, bound_audiences: [vault], token_bound_cidrs: ["10.0.0.0/8"]}
      - {do: POST auth/jw16/login, body: {role: dev, jwt: *es}, as: none, only: [auth.lease_duration, auth.num_uses, auth.policies, auth.metadata, auth.token_type, auth.renewable, auth.orphan]}
      - {do: POST auth/jw16/login, body: {role: batch, jwt: *es}, as: none, only: [auth.token_type, auth.renewable, auth.accessor]}
      - {do: POST auth/jw16/login, body: {role: far, jwt: *es}, as: none}
      - {do: POST auth/jw16/role/far, body: {token_policies: [z]}, note: an update without role_type makes it oidc again and fails for want of redirect uris}
      - {do: GET auth/jw16/role/far, only: [data.token_bound_cidrs, data.token_policies, data.user_claim]}
