"""`strongroom agent` and `strongroom proxy`: a client process that logs in and delivers secrets to applications."""
