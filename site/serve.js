/** `npm run docs:serve` prints an address at which a browser shows the built site. */
import { serveSite } from './server.js';
const server = await serveSite(4173);
server.printUrls();
