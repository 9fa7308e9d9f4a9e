module.exports = require('kontiki/linearizability')
