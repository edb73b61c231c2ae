// The program for CommonJS and for the bundles.

require("./use.js").main().then(console.log);
