import { testDrills } from './test-drills.js';

testDrills(0);
